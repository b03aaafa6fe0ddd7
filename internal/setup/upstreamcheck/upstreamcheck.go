// Package upstreamcheck tests the backend of a user as the proxy would use it, and explains failed
// connections to administrators.
package upstreamcheck

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/source"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy"
)

// Options describe a check.
type Options struct {
	Login   proxy.Login
	Names   *auth.Normalizer
	Sources *source.Set // only for a backend with a lookup

	Mailbox     string        // is opened read-only; the name is the backend's
	Write       bool          // create a mailbox, and measure how soon the server reports changes
	Wait        time.Duration // for the report of a change, and for a further connection
	CertDays    int           // a certificate that ends within this number of days is a fault
	Connections int           // the most that are opened to find the server's limit

	// WrongPassword tries a wrong password under the user's own name, even without probe_passwords.
	WrongPassword bool

	// Report gets each step as soon as it is done, on the goroutine of Run.
	Report func(Step)
}

// A Step is one finding of a check.
type Step struct {
	Label string // empty: Text continues the previous step
	Text  string // has no control characters
}

// A Result describes a server that is usable.
type Result struct {
	Faults []string // such as a certificate that expires soon
}

// A Failure means that the server is not usable for the user.
type Failure struct {
	Text         string
	LoginRefused bool // otherwise there is no connection, or the server does not work
}

func (f *Failure) Error() string { return f.Text }

// ErrInterrupted means that the context has ended before the check.
var ErrInterrupted = errors.New("interrupted")

// Run checks the target. An error is a *Failure or ErrInterrupted.
func Run(ctx context.Context, t *Target, o Options) (Result, error) {
	c := t.onlyUpstream()
	router := proxy.New(proxy.Options{Config: func() *config.Config { return c }, Names: o.Names, Sources: o.Sources})
	k := &check{opts: o, target: t, config: c, router: router, upstream: t.Upstream, dialer: t.dialer}
	err := k.run(ctx)
	if failure, ok := errors.AsType[*Failure](err); ok {
		return Result{}, failure
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return Result{}, ErrInterrupted
	case err != nil:
		return Result{}, &Failure{Text: display.Printable(k.explain(err))}
	}
	return Result{Faults: k.faults}, nil
}
