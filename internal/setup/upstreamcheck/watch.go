package upstreamcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// watch measures the duration of NOOP and IDLE in a mailbox, without changing the mailbox.
func (k *check) watch(ctx context.Context, c *imapclient.Conn) error {
	s := imapclient.Select{Mailbox: k.opts.Mailbox, ReadOnly: true}
	if err := c.Do(ctx, &s); err != nil {
		return err
	}
	modseq := "no mod-sequences"
	if s.HighestModSeq > 0 {
		modseq = fmt.Sprintf("HIGHESTMODSEQ %d", s.HighestModSeq)
	}
	k.say("mailbox", "%s: %s, UIDVALIDITY %d, %s", k.opts.Mailbox, display.Count(int(s.Exists), "message"), s.UIDValidity, modseq)
	if s.UIDValidity == 0 {
		k.fault("the backend reports no UIDVALIDITY")
	}
	const rounds = 5
	var took []time.Duration
	for range rounds {
		begun := time.Now()
		if err := c.Do(ctx, &imapclient.Noop{}); err != nil {
			return err
		}
		took = append(took, time.Since(begun))
	}
	k.reportResponseTimes(took)
	if !c.Caps().Has(imap.CapIdle) {
		k.say("idle", "absent: Starling polls by NOOP instead")
		return nil
	}
	begun := time.Now()
	at, end := context.WithCancel(ctx)
	end() // IDLE ends as soon as the server has accepted it
	err := c.Idle(ctx, at)
	if imapclient.IgnoreRefusal(err) != nil {
		return err
	}
	if err != nil {
		k.say("idle", "refused: %s", k.explain(err))
		k.fault("the backend advertises IDLE, but refuses it")
		return nil
	}
	k.idles = true
	k.say("idle", "accepted and ended in %s", milliseconds(time.Since(begun)))
	return nil
}

// tryWrites creates a mailbox and adds messages to it over a second connection. It measures how
// soon the server reports these changes to c.
func (k *check) tryWrites(ctx context.Context, c *imapclient.Conn) (err error) {
	writer, err := k.connect(ctx)
	if err != nil {
		return err
	}
	defer writer.Close()
	name := k.probeName()
	if err := writer.Do(ctx, &imapclient.Create{Mailbox: name}); err != nil {
		return err
	}
	defer func() {
		// Clean up even if ctx has ended.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), k.opts.Wait)
		defer cancel()
		c.Close() // some servers refuse to delete a selected mailbox
		if derr := k.remove(ctx, writer, name); derr != nil {
			err = errors.Join(err, fmt.Errorf("delete the mailbox %s yourself: %w", name, derr))
		}
	}()
	if err := c.Do(ctx, &imapclient.Select{Mailbox: name, ReadOnly: true}); err != nil {
		return err
	}
	measure := k.measureByNoop
	if c.Caps().Has(imap.CapIdle) {
		measure = k.measureByIdle
	}
	for i := range 3 {
		change := func() error {
			return writer.Do(ctx, &imapclient.Append{Mailbox: name, Messages: []imapclient.Message{probeMessage(i)}})
		}
		times, err := measure(ctx, c, change)
		switch {
		case err != nil:
			return err
		case times.reported.IsZero():
			k.say("new message", "not reported within %v", k.opts.Wait)
			k.fault("a change was not reported within %v", k.opts.Wait)
			k.advise("enable change notifications on the backend (Cyrus: run idled); until then Starling polls, which delays mail")
			return nil
		}
		delay := max(times.reported.Sub(times.stored), 0)
		k.say("new message", "reported %s after the backend had stored it", milliseconds(delay))
	}
	return nil
}

// remove deletes the mailbox. If the connection w has ended, it opens a new one.
func (k *check) remove(ctx context.Context, w *imapclient.Conn, name string) (err error) {
	if w.Err() != nil {
		w, err = k.connect(ctx)
		if err != nil {
			return err
		}
		defer w.Close()
	}
	return w.Do(ctx, &imapclient.Delete{Mailbox: name})
}

// connect opens a further connection and logs in.
func (k *check) connect(ctx context.Context) (*imapclient.Conn, error) {
	c, err := k.dialer.Dial(ctx)
	if err != nil {
		return nil, err
	}
	err = c.Login(ctx, *cmp.Or(k.route.Master, &k.route.Own))
	if err != nil {
		c.Close()
	}
	return c, err
}

func probeMessage(i int) imapclient.Message {
	body := fmt.Sprintf("Subject: imapd check-upstream %d\r\n\r\nThis mailbox may be deleted.\r\n", i+1)
	return imapclient.Message{Flags: []imap.Flag{imap.FlagSeen}, Size: int64(len(body)), Body: strings.NewReader(body)}
}

// changeTimes says when the server has confirmed a change, and when it has reported the change to
// another connection.
type changeTimes struct {
	stored   time.Time
	reported time.Time // zero: not within Options.Wait
}

// measureByIdle makes a change while c is in IDLE.
func (k *check) measureByIdle(ctx context.Context, c *imapclient.Conn, change func() error) (changeTimes, error) {
	var times changeTimes
	until, stop := context.WithTimeout(ctx, k.opts.Wait)
	defer stop()
	c.Updates = func(u imapclient.Update) {
		idling := until.Err() == nil // the end of IDLE flushes changes that it has not reported
		if u.Kind == imapclient.Exists && idling {
			times.reported = time.Now()
			stop()
		}
	}
	defer func() { c.Updates = nil }()
	changed := make(chan error, 1)
	const head = 100 * time.Millisecond // enough time for IDLE to begin
	start := time.AfterFunc(head, func() {
		err := change()
		times.stored = time.Now()
		if err != nil {
			stop()
		}
		changed <- err
	})
	err := c.Idle(ctx, until)
	if !start.Stop() { // otherwise IDLE ended before the change was made
		err = errors.Join(<-changed, err)
	}
	return times, err
}

// measureByNoop makes a change, and sends NOOP on c until the server reports it.
func (k *check) measureByNoop(ctx context.Context, c *imapclient.Conn, change func() error) (changeTimes, error) {
	var times changeTimes
	c.Updates = func(u imapclient.Update) {
		if u.Kind == imapclient.Exists {
			times.reported = time.Now()
		}
	}
	defer func() { c.Updates = nil }()
	if err := change(); err != nil {
		return times, err
	}
	times.stored = time.Now()
	for range pause.Ticks(ctx, 50*time.Millisecond) {
		if err := c.Do(ctx, &imapclient.Noop{}); err != nil {
			return times, err
		}
		if !times.reported.IsZero() || time.Since(times.stored) >= k.opts.Wait {
			return times, nil
		}
	}
	return times, context.Cause(ctx)
}

// reportResponseTimes reports the durations of some NOOP commands.
func (k *check) reportResponseTimes(took []time.Duration) {
	slices.Sort(took)
	median := took[len(took)/2]
	k.say("noop", "median %s; the slowest of %d took %s", milliseconds(median), len(took), milliseconds(slices.Max(took)))
	if median >= health.SlowResponse {
		k.advise("the backend is slow to respond, which delays all commands: check its load and disks, and the network to it")
	}
}
