package gate

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// A Visit is one login, or the delivery to one recipient. The methods of a nil Visit do nothing.
type Visit struct {
	gate  *Gate
	waits bool // for the end of a pause
	agent string

	// Guarded by gate.mu.
	users []string // that the visit has entered for; the last one names the account
	ended bool
}

// maxWait is the longest time for which a login waits for a paused user.
const maxWait = 30 * time.Second

var (
	// ErrPaused is the error for a user who is paused, or is being switched.
	ErrPaused = &mailbox.Error{Kind: mailbox.Unavailable, Op: "find the user's mail", Text: "the account is being migrated"}
	errLeft   = &mailbox.Error{
		Kind: mailbox.Unavailable,
		Op:   "find the user's mail",
		Text: "the account was migrated: log in with its own name and its password",
	}
)

// An inStore is the cause of ErrInStore.
type inStore struct{ user string }

func (e inStore) Error() string { return e.user + " was migrated to the built-in store" }

// ErrInStore returns the error for a name that has led to a backend, although the account has moved to
// this user of the built-in store. It is of kind Unavailable for callers that cannot go on there.
func ErrInStore(user string) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "find the user's mail", Err: inStore{user}}
}

// InStore returns the user of an error from ErrInStore, or "".
func InStore(err error) string {
	cause, _ := errors.AsType[inStore](err)
	return cause.user
}

type visitKey struct{}

// Login begins the visit of a login, and returns the context for Enter. agent is the name with which the
// client logs in if it wants to act for another user, and otherwise empty.
func (g *Gate) Login(ctx context.Context, agent string) (context.Context, *Visit) {
	return g.begin(ctx, &Visit{gate: g, waits: true, agent: agent})
}

// Delivery begins the visit of a delivery, and returns the context for Enter. It does not wait for a
// paused user, since the other recipients of the mail would wait too.
func (g *Gate) Delivery(ctx context.Context) (context.Context, *Visit) {
	return g.begin(ctx, &Visit{gate: g})
}

func (g *Gate) begin(ctx context.Context, v *Visit) (context.Context, *Visit) {
	if g == nil {
		return ctx, nil
	}
	return context.WithValue(ctx, visitKey{}, v), v
}

// Enter returns when the visit in ctx may use the mail of a user. The user's route then stays the same
// until the visit ends. Without a visit, Enter does nothing. The error is of kind Unavailable.
func Enter(ctx context.Context, user string) error {
	v, ok := ctx.Value(visitKey{}).(*Visit)
	if !ok {
		return nil
	}
	if err := v.gate.Known(ctx); err != nil {
		return err
	}
	var timeout <-chan time.Time
	for {
		retry := v.tryEnter(user)
		if retry == nil {
			return nil
		}
		if !v.waits {
			return ErrPaused
		}
		if timeout == nil {
			timeout = time.After(maxWait)
		}
		select {
		case <-retry:
		case <-timeout:
			return ErrPaused
		case <-ctx.Done():
			return ErrPaused
		}
	}
}

// Known waits until the node has learned where the mail of users is, after its start.
func (g *Gate) Known(ctx context.Context) error {
	select {
	case <-g.routes.Known():
		return nil
	case <-ctx.Done():
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "wait for the other nodes", Err: context.Cause(ctx)}
	}
}

// EnterStore is Enter for a user whom a login has found in the built-in store.
func EnterStore(ctx context.Context, user string) error {
	if err := Enter(ctx, user); err != nil {
		return err
	}
	v, ok := ctx.Value(visitKey{}).(*Visit)
	if ok && v.gate.routes.LeftStore(user) { // the client has used an alias or a certificate
		return errLeft
	}
	return nil
}

// tryEnter returns nil if the visit has entered, or else a channel that closes when it should try again.
func (v *Visit) tryEnter(user string) <-chan struct{} {
	g := v.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if v.ended {
		return nil
	}
	if i := slices.Index(v.users, user); i >= 0 {
		v.users = append(slices.Delete(v.users, i, i+1), user)
		return nil
	}
	if p := g.pauses[user]; p != nil && (v.agent == "" || v.agent != p.agent) {
		return p.done
	}
	// With the lock, so that a switch which outlasts the pause leaves no gap.
	if switching := g.routes.Switching(user); switching != nil {
		return switching
	}
	v.users = append(v.users, user)
	g.visits[user]++
	return nil
}

// LoggedIn records that the visit's login has succeeded.
func (v *Visit) LoggedIn(u mailbox.User) {
	if v == nil {
		return
	}
	v.gate.mu.Lock()
	defer v.gate.mu.Unlock()
	if len(v.users) > 0 {
		v.gate.addSession(v.users[len(v.users)-1], Session{Name: u.Name, Account: u.Account})
	}
}

// End ends the visit. Further calls do nothing.
func (v *Visit) End() {
	if v == nil {
		return
	}
	g := v.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, user := range v.users {
		g.visits[user]--
		if g.visits[user] == 0 {
			delete(g.visits, user)
		}
	}
	v.users = nil
	v.ended = true
}
