package mailwatch

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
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

// Kind is the kind of the entries with the states of watches. Their keys are the names of the users.
const Kind = "watch"

// entryOf returns the account of a user's entry. The real account is unknown before the first login.
func entryOf(user string) mailbox.AccountID { return upstream.AccountID("", user) }

// A state is the stored form of a watch. admin.Watch reads some of its fields.
type state struct {
	Account   string              `json:"account_id,omitempty"`
	Started   bool                `json:"started,omitempty"` // the last reported look has succeeded
	Error     string              `json:"error,omitempty"`
	Since     time.Time           `json:"since,omitzero"` // the last change of Started or Error
	LastMail  time.Time           `json:"last_mail,omitzero"`
	LastReset time.Time           `json:"last_reset,omitzero"`
	Positions map[string]position `json:"mailboxes"`
	Recent    []uint32            `json:"recent,omitempty"` // see firstSight
}

// A position divides the reported messages of a mailbox from the new ones.
type position struct {
	IDs         string    `json:"ids,omitempty"`         // the mailbox's latest ones: events may wait until after a reset
	UIDValidity uint32    `json:"uidvalidity,omitempty"` // 0 until a look has succeeded
	Next        imap.UID  `json:"next_uid,omitempty"`
	At          time.Time `json:"at"`                  // all mail before this time is reported or old
	ByDate      bool      `json:"by_date,omitempty"`   // old and new mail is mixed from Next on
	LastUID     imap.UID  `json:"last_uid,omitempty"`  // of the last reported message
	LastDate    int64     `json:"last_date,omitempty"` // its INTERNALDATE, which reveals a restore
	Begun       time.Time `json:"begun,omitzero"`      // earlier mail is old
	Unlisted    time.Time `json:"unlisted,omitzero"`   // since when the leader's list lacks the mailbox
}

// load returns the state of a user's watch, also in its stored form.
func (w *Watcher) load(ctx context.Context, user string) (s state, stored []byte, err error) {
	list, err := w.o.Entries.EntriesOf(ctx, Kind, entryOf(user))
	if err != nil || len(list) == 0 || len(list[0].Value) == 0 {
		return s, nil, err
	}
	return s, list[0].Value, json.Unmarshal(list[0].Value, &s)
}

// grace is how long a position outlasts its watch. Nodes do not get a new list at the same time.
const grace = 15 * time.Minute

// Prune marks the positions of mailboxes that are not watched, and removes them after the grace, so
// that a later watch reports no old mail. It reports whether no marked position is left.
func (w *Watcher) Prune(ctx context.Context, entries mailstore.Entries, now time.Time) (bool, error) {
	done := true // no named result: the store may still call prune after ctx has ended
	for e, err := range entries.EachEntry(ctx, Kind) {
		names := w.Mailboxes(e.Key)
		prune := func(value []byte) ([]byte, []mailbox.Event, error) {
			var s state
			if json.Unmarshal(value, &s) != nil {
				return value, nil, nil // looks report it
			}
			for name, p := range s.Positions {
				if slices.Contains(names, name) {
					continue
				}
				p.Unlisted, done = cmp.Or(p.Unlisted, now.UTC()), false
				if s.Positions[name] = p; now.Sub(p.Unlisted) > grace {
					delete(s.Positions, name)
				}
			}
			if len(s.Positions) == 0 {
				return nil, nil, nil
			}
			value, err := json.Marshal(s)
			return value, nil, err
		}
		if value, _, _ := prune(e.Value); !bytes.Equal(value, e.Value) {
			err = entries.ChangeEntry(ctx, Kind, e.Account, e.Key, prune)
		}
		if err != nil {
			return false, err
		}
	}
	return done, nil
}

// Watched implements webhook.Upstreams. The caller has seen new messages, so this is a hint too.
func (w *Watcher) Watched(ctx context.Context, user, name string, e mailbox.Event) (bool, error) {
	names := w.Mailboxes(user)
	if names == nil && time.Since(time.Unix(w.removed.Load(), 0)) > grace {
		return false, nil
	}
	s, _, err := w.load(ctx, user)
	for _, watched := range names {
		if p := s.Positions[watched]; watched == name || name == "" && strings.Contains(p.IDs, e.Mailbox.String()) {
			w.Hint(user)
			return !e.At.Before(p.Begun), err // an event may have waited since before the watch
		}
	}
	for _, p := range s.Positions { // a watch that has ended may have reported the messages
		if strings.HasPrefix(p.IDs, e.Mailbox.String()) && !e.At.Before(p.Begun) {
			return !e.Change.Truncated && len(uidset.Above(e.Change.Added, p.Next-1)) == 0, nil
		}
	}
	return false, err
}

// Lookup returns a mailbox with its special uses. The user need not be watched.
func (w *Watcher) Lookup(ctx context.Context, user, name string) (box mailstore.Info, err error) {
	err = w.peek(ctx, user, func(p *upstream.Peeker) (err error) {
		if box, err = p.Status(ctx, name); err == nil {
			_, err = p.Open(ctx, &box, imap.UIDSetNum(1), time.Time{})
		}
		return err
	})
	return box, err
}

// Describe implements webhook.Upstreams.
func (w *Watcher) Describe(ctx context.Context, e mailbox.Event, box mailstore.Info, uids imap.UIDSet) (map[imap.UID]webhook.Message, error) {
	list := map[imap.UID]webhook.Message{}
	if box.Name == "" {
		return list, nil
	}
	err := w.o.Store.PeekOpen(ctx, e.Account, func(p *upstream.Peeker) error {
		if _, err := p.Open(ctx, &box, uids, time.Time{}); err != nil {
			return err
		}
		found, _ := p.Fetch(ctx, uids, true) // a damaged message must not hold up later events
		for uid, m := range found {
			list[uid] = describe(m, &box, e.At)
		}
		return nil
	})
	if errors.Is(err, upstream.ErrUIDValidity) {
		err = nil
	}
	return list, err
}

const (
	// skew is the difference between the clocks of a server and of this node that does no harm.
	skew = 10 * time.Minute
	// slowDelivery is the longest time from the INTERNALDATE of a delivered message to its SAVEDATE.
	slowDelivery = 5 * time.Second
)

// describe returns the description of a message that was not in its mailbox at the time absent. IMAP
// does not tell how it came there. But copies keep their INTERNALDATE, and clients mark the messages
// that they append.
func describe(m *upstream.Peeked, box *mailstore.Info, absent time.Time) webhook.Message {
	out := webhook.Message{UID: uint32(m.UID), Missing: m.Summary == nil, Received: m.Received.UTC(), Size: m.Size}
	if m.Summary != nil {
		out.Summary = *m.Summary
	}
	age := absent.Sub(m.Received)
	old := !m.Received.IsZero() && (age > skew || min(age, m.Saved.Sub(m.Received)) > slowDelivery)
	own := m.Flags.System&mailbox.Draft != 0 || m.Flags.System&mailbox.Seen != 0 && box.Name != mailbox.Inbox ||
		slices.Contains(box.SpecialUse, imap.MailboxAttrSent) || slices.Contains(box.SpecialUse, imap.MailboxAttrDrafts)
	out.Arrived = !old && !own
	return out
}

// firstSight reports whether m differs from the last 128 arrived messages of the account, and then
// records it. So a message that is moved right after its arrival does not arrive twice.
func (s *state) firstSight(m *upstream.Peeked) bool {
	mark := m.Digest + uint32(m.Received.Unix())
	if slices.Contains(s.Recent, mark) {
		return false
	}
	s.Recent = append(slices.Clip(s.Recent[max(0, len(s.Recent)-127):]), mark)
	return true
}
