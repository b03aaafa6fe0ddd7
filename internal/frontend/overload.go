package frontend

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/network/rawio"
	"github.com/starling-mail/starling/mailbox"
)

// CheckCredentials calls check when the node has time for the login of c. If the client leaves first, or
// waits too long, the error has the kind Unavailable. The context of check is for admission.ClientLeft
// and admission.Release. unread is the client's input after the credentials, in bytes.
func (f *Frontend) CheckCredentials(ctx context.Context, c Client, conn *Conn, unread int, check func(context.Context) error) error {
	ctx = withDeparture(ctx, c, conn, unread)
	step := admission.FirstStep // otherwise clients without TLS could starve all handshakes
	if _, hadHandshake := conn.TLS(); hadHandshake {
		step = admission.LaterStep
	}
	done, err := f.await(ctx, step)
	if err != nil {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: "login", Err: err}
	}
	defer done()
	return check(admission.WithSlot(ctx, done))
}

func withDeparture(ctx context.Context, c Client, conn *Conn, unread int) context.Context {
	// A script sends all its commands, closes its half of the connection, and waits for the answers.
	mayBeScript := unread > 0
	return admission.WithClient(ctx, func() bool { return isLeaving(c) || !mayBeScript && conn.HungUp() })
}

// await is admission.Queue.Await, and logs refusals.
func (f *Frontend) await(ctx context.Context, step admission.Step) (done func(), err error) {
	done, err = f.set.Admission.Await(ctx, step, f.limits.Load().LoginTimeout)
	f.logOverload(err)
	return done, err
}

// logOverload logs the result of a wait, if the client is dropped because of it.
func (f *Frontend) logOverload(err error) {
	if !isOverload(err) {
		return
	}
	if due, more := f.lines.Due("overload"); due {
		f.o.Log.Warn().AnErr("reason", err).Int("not_logged", more).Msg("queued login dropped: the node is short of CPU time")
	}
}

func isOverload(err error) bool {
	return errors.Is(err, admission.ErrOverloaded) || errors.Is(err, admission.ErrLeft)
}

// overloadResult describes a handshake that has not begun, with an error for which isOverload is true.
func overloadResult(err error) clientstage.Result {
	if errors.Is(err, admission.ErrLeft) { // one impatient client is no outage
		return clientstage.Result{Outcome: clientstage.Aborted, Bulk: true}
	}
	return clientstage.Result{Outcome: clientstage.Blocked, Err: err, Remedy: "Give the node more CPU time, or add a node."}
}

// awaitHello waits for the client's first byte. A handshake that took its turn earlier would wait for the
// network meanwhile, and then compute at the same time as all others.
func awaitHello(ctx context.Context, conn *Conn, deadline time.Time) error {
	socket := conn.NetConn()
	if err := socket.SetReadDeadline(deadline); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	err := rawio.AwaitInput(socket)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}
