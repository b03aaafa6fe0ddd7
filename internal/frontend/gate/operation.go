package gate

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// An Operation is one login, or the delivery to one recipient. The methods of a nil Operation do nothing.
type Operation struct {
	gate  *Gate
	waits bool // for the end of a pause
	agent string

	// Guarded by gate.mu.
	users []string // that the operation has entered for; the last one names the account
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

type operationKey struct{}

// Login begins the operation of a login, and returns the context for Enter. agent is the name with which the
// client logs in if it wants to act for another user, and otherwise empty.
func (g *Gate) Login(ctx context.Context, agent string) (context.Context, *Operation) {
	return g.begin(ctx, &Operation{gate: g, waits: true, agent: agent})
}

// Delivery begins the operation of a delivery, and returns the context for Enter. It does not wait for a
// paused user, since the other recipients of the mail would wait too.
func (g *Gate) Delivery(ctx context.Context) (context.Context, *Operation) {
	return g.begin(ctx, &Operation{gate: g})
}

func (g *Gate) begin(ctx context.Context, op *Operation) (context.Context, *Operation) {
	if g == nil {
		return ctx, nil
	}
	return context.WithValue(ctx, operationKey{}, op), op
}

// Enter returns when the operation in ctx may use the mail of a user. The user's route then stays the same
// until the operation ends. Without an operation, Enter does nothing. The error is of kind Unavailable.
func Enter(ctx context.Context, user string) error {
	op, ok := ctx.Value(operationKey{}).(*Operation)
	if !ok {
		return nil
	}
	if err := op.gate.Known(ctx); err != nil {
		return err
	}
	var timeout <-chan time.Time
	for {
		retry := op.tryEnter(user)
		if retry == nil {
			return nil
		}
		if !op.waits {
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
	op, ok := ctx.Value(operationKey{}).(*Operation)
	if ok && op.gate.routes.LeftStore(user) { // the client has used an alias or a certificate
		return errLeft
	}
	return nil
}

// tryEnter returns nil if the operation has entered, or else a channel that closes when it should try again.
func (op *Operation) tryEnter(user string) <-chan struct{} {
	g := op.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if op.ended {
		return nil
	}
	if i := slices.Index(op.users, user); i >= 0 {
		op.users = append(slices.Delete(op.users, i, i+1), user)
		return nil
	}
	if p := g.pauses[user]; p != nil && (op.agent == "" || op.agent != p.agent) {
		return p.done
	}
	// With the lock, so that a switch which outlasts the pause leaves no gap.
	if switching := g.routes.Switching(user); switching != nil {
		return switching
	}
	op.users = append(op.users, user)
	g.operations[user]++
	return nil
}

// LoggedIn records that the operation's login has succeeded.
func (op *Operation) LoggedIn(u mailbox.User) {
	if op == nil {
		return
	}
	op.gate.mu.Lock()
	defer op.gate.mu.Unlock()
	if len(op.users) > 0 {
		op.gate.addSession(op.users[len(op.users)-1], Session{Name: u.Name, Account: u.Account})
	}
}

// End ends the operation. Further calls do nothing.
func (op *Operation) End() {
	if op == nil {
		return
	}
	g := op.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, user := range op.users {
		g.operations[user]--
		if g.operations[user] == 0 {
			delete(g.operations, user)
		}
	}
	op.users = nil
	op.ended = true
}
