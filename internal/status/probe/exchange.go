package probe

import (
	"cmp"
	"context"
	"time"

	"github.com/emersion/go-imap"
)

// An exchange is three changes on one node that another node reports: a message is appended,
// flagged and expunged.
type exchange struct {
	p        *prober
	from, to *conn
	mail     probeMail
}

// run makes the changes. If the other node does not report a change, run makes the remaining
// changes without waiting for reports, and selects the mailbox again on the other node.
func (x *exchange) run(ctx context.Context) error {
	told, err := x.appended(ctx)
	if err != nil {
		return err
	}
	uid, err := x.from.uid(x.mail)
	if err != nil {
		return err
	}
	if told {
		told, err = x.change(ctx, Flag, func() error { return x.from.addFlag(uid, imap.FlaggedFlag) })
		if err != nil {
			return err
		}
	}
	if err := x.from.addFlag(uid, imap.DeletedFlag); err != nil {
		return err
	}
	if told {
		told, err = x.change(ctx, Expunge, x.from.expunge)
	} else {
		err = x.from.expunge()
	}
	if told || err != nil {
		return err
	}
	return x.to.selectBox(x.p.box.name)
}

// appended appends the message and waits for an EXISTS after which the message can be found.
func (x *exchange) appended(ctx context.Context) (bool, error) {
	text := x.mail.text(x.from.node.Name, x.to.node.Name)
	sent, at, err := x.doAndAwait(ctx, Append, func() error { return x.from.append(x.p.box.name, text) })
	if err != nil {
		return false, err
	}
	for !at.IsZero() {
		x.to.view.forget(Append) // an EXISTS may arrive during the search: search again
		number, err := x.to.search(x.mail, false)
		if err != nil {
			return false, err
		}
		if number > 0 {
			x.to.view.follow(number)
			break
		}
		at, err = x.awaitNext(ctx, Append, sent)
		if err != nil {
			return false, err
		}
	}
	return x.note(Append, sent, at), nil
}

// change makes a change of kind k by calling do. It returns false if the other node does not report
// the change.
func (x *exchange) change(ctx context.Context, k Kind, do func() error) (bool, error) {
	sent, at, err := x.doAndAwait(ctx, k, do)
	if err != nil {
		return false, err
	}
	return x.note(k, sent, at), nil
}

// doAndAwait calls do, and waits until the other node reports a change of kind k. It returns the
// time of the change and the time of the report, which is zero if there was none.
func (x *exchange) doAndAwait(ctx context.Context, k Kind, do func() error) (sent, at time.Time, err error) {
	if err := x.to.noop(); err != nil { // earlier changes are reported first
		return sent, at, err
	}
	w, err := x.to.wait()
	if err != nil {
		return sent, at, err
	}
	x.to.view.forget(k)
	sent = time.Now()
	if err := do(); err != nil {
		_ = w.end() // the first error is the cause
		return sent, at, err
	}
	at, err = w.until(ctx, k, sent.Add(x.p.o.Wait))
	return sent, at, cmp.Or(err, w.end())
}

// awaitNext waits for a further report of kind k, for a change that was sent earlier. It returns the
// time of the report, which is zero if there was none.
func (x *exchange) awaitNext(ctx context.Context, k Kind, sent time.Time) (time.Time, error) {
	w, err := x.to.wait()
	if err != nil {
		return time.Time{}, err
	}
	at, err := w.until(ctx, k, sent.Add(x.p.o.Wait))
	return at, cmp.Or(err, w.end())
}

// note adds a Sample for a change. It returns false if the other node did not report the change.
func (x *exchange) note(k Kind, sent, at time.Time) bool {
	s := Sample{From: x.from.node.Name, To: x.to.node.Name, Kind: k, At: sent, Latency: at.Sub(sent)}
	switch {
	case at.IsZero():
		s.Outcome, s.Latency = Missing, x.p.o.Wait
	case s.Latency > x.p.o.MaxLatency:
		s.Outcome = Late
	}
	x.p.add(s)
	return s.Outcome != Missing
}
