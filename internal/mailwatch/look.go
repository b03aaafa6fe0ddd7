package mailwatch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream"
	"github.com/starling-mail/starling/webhook"
)

// batch limits the messages that one look reads from a mailbox.
const batch = 100

// A look compares one account with its state.
type look struct {
	*Watcher
	*account
	names   []string  // of the mailboxes
	since   time.Time // earlier mail is old in a mailbox without a position
	patient bool      // a temporary failure is not reported yet

	state  state
	boxes  []mailbox.ID
	events []mailbox.Event
	more   bool
	fault  error // of single mailboxes

	messages, resets uint64
}

// errOvertaken means that another node has stored a look at the account meanwhile.
var errOvertaken = errors.New("the state has changed")

// run looks, and stores the result. more means that there may be further new messages.
func (l *look) run(ctx context.Context) (more bool, err error) {
	if err = l.adjustIdler(ctx); l.names == nil {
		return false, nil
	}
	begun := time.Now()
	old, stored, loadErr := l.load(ctx, l.user)
	if loadErr != nil {
		return false, loadErr
	}
	compare := func(p *upstream.Peeker) error { return l.compare(ctx, p, old) }
	switch {
	case err != nil:
	case l.idler == nil:
		err = l.peek(ctx, l.user, compare)
	default:
		if err = l.o.Store.PeekOpen(ctx, l.idler.user.Account, compare); err != nil {
			l.endIdler()
		} else {
			l.idler.watch(l.boxes)
		}
	}
	if err != nil {
		if l.begin(old); ctx.Err() != nil {
			return false, err // the node stops, which is no fault of the watch
		}
	}
	fault := cmp.Or(err, l.fault)
	if !temporary(fault) || !l.patient {
		l.noteFault(fault)
	}
	if err := l.save(ctx, stored); err != nil {
		if l.begin(old); errors.Is(err, errOvertaken) {
			return true, fault
		}
		return false, err
	}
	if fault == nil && !l.more {
		l.looked = begun
	}
	return l.more, fault
}

// peek calls f on a connection of its own.
func (w *Watcher) peek(ctx context.Context, user string, f func(*upstream.Peeker) error) error {
	return w.o.Route(ctx, user, func(login upstream.RoutedLogin) error { return w.o.Store.Peek(ctx, login, f) })
}

// begin starts with the stored state. It keeps the positions of mailboxes that this node does not
// watch: its list may be older than that of other nodes, or incomplete.
func (l *look) begin(old state) {
	l.state, l.boxes, l.events, l.more, l.fault = old, nil, nil, false, nil
	l.state.Positions, l.messages, l.resets = map[string]position{}, 0, 0
	maps.Copy(l.state.Positions, old.Positions)
	for _, name := range l.names {
		p := cmp.Or(old.Positions[name], position{At: l.since.UTC(), Begun: l.since.UTC()})
		p.Unlisted = time.Time{}
		l.state.Positions[name] = p
	}
}

// compare finds the new messages of all mailboxes. One that cannot be read holds up no other one.
func (l *look) compare(ctx context.Context, p *upstream.Peeker, old state) error {
	l.begin(old)
	for _, name := range l.names {
		if err := l.compareMailbox(ctx, p, name); p.Broken() {
			return err
		} else if err != nil && l.fault == nil {
			l.fault = fmt.Errorf("mailbox %q: %w", name, err)
		}
	}
	return nil
}

func (l *look) compareMailbox(ctx context.Context, p *upstream.Peeker, name string) error {
	box, err := p.Status(ctx, name)
	if kind := mailbox.KindOf(err); kind == mailbox.NonExistent || kind == mailbox.Cannot {
		// Not the server's text: Dovecot's has timings, so each look would report another failure.
		return errors.New(`it does not exist (write "/" between levels, whatever the server uses)`)
	} else if err != nil {
		return err
	}
	l.state.Account, l.boxes = box.Account.String(), append(l.boxes, box.ID)
	at, top := l.state.Positions[name], box.Counts.UIDNext
	event := webhook.Event{Mailbox: name, UIDValidity: box.UIDValidity}
	valid := at.UIDValidity == box.UIDValidity && at.Next <= top
	var uids imap.UIDSet
	if low := cmp.Or(at.LastUID, at.Next); valid && low < top {
		if uids, err = p.Open(ctx, &box, imap.UIDSet{{Start: low, Stop: top - 1}}, time.Time{}); err != nil {
			return err
		}
	}
	if at.LastUID != 0 && uids.Contains(at.LastUID) {
		found, err := p.Fetch(ctx, uidset.Of(at.LastUID), false)
		if err != nil {
			return err
		}
		valid = found[at.LastUID] == nil || found[at.LastUID].Received.Unix() == at.LastDate
	}
	reset := !valid && at.UIDValidity != 0
	if !valid {
		at.UIDValidity, at.Next, at.ByDate, at.LastUID, at.LastDate = box.UIDValidity, 1, true, 0, 0
	}
	if uids = uidset.Above(uids, at.Next-1); at.ByDate {
		if uids, err = receivedAfter(ctx, p, &box, at); err != nil {
			return err
		}
		if len(uids) == 0 {
			at.Next, at.ByDate = top, false
		}
	}
	if reset {
		event.Kind = webhook.KindWatchReset
		l.report(event, box.ID)
		l.resets, l.state.LastReset = l.resets+1, time.Now().UTC()
	}
	if id := box.ID.String(); !strings.HasPrefix(at.IDs, id) {
		at.IDs = fmt.Sprintf("%.300s", id+" "+at.IDs)
	}
	if l.state.Positions[name] = at; len(uids) == 0 {
		return nil // the position stays: a message may become visible later than its UID
	}
	// A damaged message must not hold up later ones, though Dovecot ends the connection for it. So
	// after a failure the messages are read singly, and one that fails repeatedly is reported as missing.
	size := uint32(batch)
	if l.misreads[name] > 0 {
		size = 1
	}
	more := uidset.Count(uids) > size
	for uids = range uidset.Chunks(uids, size) {
		break
	}
	var found map[imap.UID]*upstream.Peeked
	if l.misreads[name] < patience {
		if found, err = p.Fetch(ctx, uids, true); err != nil {
			l.misreads[name]++
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "UID " + uids.String(), Err: err}
		}
	}
	delete(l.misreads, name)
	event.SpecialUse, event.Counts = box.SpecialUse, &webhook.Counts{Messages: box.Counts.Messages, Unseen: box.Counts.Unseen, Size: box.Counts.Size, UIDNext: uint32(top)}
	for _, uid := range uidset.List(uids) {
		m := cmp.Or(found[uid], &upstream.Peeked{UID: uid})
		out := describe(m, &box, slices.MaxFunc([]time.Time{at.At, l.looked}, time.Time.Compare))
		out.Arrived = out.Arrived && (out.Missing || l.state.firstSight(m))
		// A restored mailbox may give the same UID to another message.
		l.report(webhook.MessageEvent(event, fmt.Sprint(box.ID, box.UIDValidity, m.Received.Unix()), out, m.Flags), box.ID)
		if at.Next = uid + 1; !m.Received.IsZero() {
			at.LastUID, at.LastDate = uid, m.Received.Unix()
		}
	}
	if at.ByDate && !more {
		at.Next, at.ByDate = top, false
	}
	if l.more = l.more || more; !more {
		at.At = time.Now().UTC()
	}
	l.state.Positions[name], l.messages, l.state.LastMail = at, l.messages+uint64(uidset.Count(uids)), time.Now().UTC()
	return nil
}

// receivedAfter returns the messages from at.Next on that were received after at.At, or more than a
// batch of them. So a mailbox without a valid position loses no mail, even if its first look is late,
// or a restore has numbered its messages in another order.
func receivedAfter(ctx context.Context, p *upstream.Peeker, box *mailstore.Info, at position) (imap.UIDSet, error) {
	if box.Counts.Messages == 0 || at.Next >= box.Counts.UIDNext {
		return nil, nil
	}
	recent, err := p.Open(ctx, box, imap.UIDSet{{Start: at.Next, Stop: box.Counts.UIDNext - 1}}, at.At)
	if err != nil {
		return nil, err
	}
	var list imap.UIDSet
	for uids := range uidset.Chunks(recent, 10*batch) {
		found, err := p.Fetch(ctx, uids, false)
		if err != nil {
			return nil, err
		}
		for _, uid := range uidset.List(uids) {
			if m := found[uid]; m != nil && m.Received.After(at.At) && time.Until(m.Received) <= skew {
				list.AddNum(uid)
			}
		}
		if uidset.Count(list) > batch {
			break
		}
	}
	return list, nil
}

// noteFault records the outcome of a look, and reports a change between success and failure.
func (l *look) noteFault(fault error) {
	switch s, text := &l.state, fmt.Sprintf("%.500s", fault); {
	case fault == nil && !s.Started:
		s.Started, s.Error, s.Since = true, "", time.Now().UTC()
		l.report(webhook.Event{Kind: webhook.KindWatchStarted}, mailbox.ID{})
	case fault != nil && (s.Error == "" || !temporary(fault) && s.Error != text):
		s.Started, s.Error, s.Since = false, text, time.Now().UTC()
		l.report(webhook.Event{Kind: webhook.KindWatchFailed, Error: s.Error}, mailbox.ID{})
	}
}

// report adds an event to those that are stored with the state.
func (l *look) report(e webhook.Event, box mailbox.ID) {
	account, err := mailbox.ParseAccountID(l.state.Account)
	if err != nil { // no login has succeeded yet
		account = entryOf(l.user)
	}
	e.ID, e.Time, e.User = cmp.Or(e.ID, mailbox.NewID().String()), time.Now().UTC(), l.user
	l.events = append(l.events, e.Report(account, box))
}

// save stores the state and the events, unless the entry has changed since it had the value stored.
func (l *look) save(ctx context.Context, stored []byte) error {
	value, err := json.Marshal(l.state)
	if err != nil || bytes.Equal(value, stored) {
		return err
	}
	events := l.events // the store may still call the function after ctx has ended
	return l.o.Entries.ChangeEntry(ctx, Kind, entryOf(l.user), l.user, func(now []byte) ([]byte, []mailbox.Event, error) {
		if !bytes.Equal(now, stored) {
			return nil, nil, errOvertaken
		}
		return value, events, nil
	})
}
