package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// A Tracer runs protocol traces on all nodes.
type Tracer interface {
	// Trace calls report for each line, until the duration is over or ctx ends. The caller need not
	// know the user's names on a backend.
	Trace(ctx context.Context, spec tracing.Spec, report func(tracing.Line))
}

// Trace reports the protocol of a user's connections, or of the clients with an address, as it
// happens. The error is of kind Cannot if no server is running.
type Trace struct {
	User     string        `json:"user,omitempty" log:"user"`
	Address  string        `json:"address,omitempty" log:"address"` // as in Selection
	Content  bool          `json:"content,omitempty"`               // show literals and messages
	Duration time.Duration `json:"duration"`                        // at most tracing.MaxDuration
}

func (o Trace) each(ctx context.Context, s *Service, report func(tracing.Line)) error {
	refuse := func(text string) error { return &mailbox.Error{Kind: mailbox.Cannot, Op: "trace", Text: text} }
	switch {
	case s.Tracer == nil:
		return refuse("no server is running here")
	case o.User == "" && o.Address == "":
		return refuse("a user or an address is needed")
	case o.Duration <= 0 || o.Duration > tracing.MaxDuration:
		return refuse(fmt.Sprintf("the duration must be above 0 and at most %v", tracing.MaxDuration))
	}
	which, err := s.selection(ctx, Selection{User: o.User, Address: o.Address})
	if err != nil {
		return err
	}
	spec := tracing.Spec{Content: o.Content, Duration: o.Duration, Operator: callerOf(ctx).operator()}
	spec.Network, _ = which.Network() // selection has checked it
	if which.User != "" {
		spec.Names = []string{which.User}
		u, err := s.directory().User(ctx, which.User)
		if err == nil { // users of backends are not in the store
			spec.Names = append(spec.Names, u.Aliases...)
		}
	}
	s.Tracer.Trace(ctx, spec, report)
	if ctx.Err() != nil {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "trace", Text: "the server is stopping"}
	}
	return nil
}

// operator names the caller for the logs of other nodes.
func (p caller) operator() string {
	switch {
	case !p.known:
		return "unknown"
	case p.login == noLogin:
		return fmt.Sprintf("uid %d", p.uid)
	}
	return fmt.Sprintf("uid %d, login uid %d", p.uid, p.login)
}
