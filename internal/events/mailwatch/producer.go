package mailwatch

import (
	"context"
	"errors"
	"maps"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/events/newmail"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/mailbox"
)

// The backend store publishes a Change when a mailbox that a client has open gets new messages. In
// a watched mailbox polls report these messages, so the Change is only a hint. In any other mailbox
// the Change is the only news, and Describe reads its messages.

// Watched implements newmail.Producer.
func (w *Watcher) Watched(ctx context.Context, user, name string, e mailbox.Event) (bool, error) {
	names := w.Mailboxes(user)
	if names == nil && !w.removedLately() {
		return false, nil
	}
	stored, err := w.o.Journal.Load(ctx, user)
	if err != nil {
		return false, err
	}
	s, err := decodeState(stored)
	if err != nil {
		return false, err
	}
	if name == "" {
		name = s.nameOf(e.Mailbox)
	}
	begun, watched := s.begun(names, name)
	if watched {
		w.hint(user, scope{names: []string{name}})
		return !e.At.Before(begun), nil // an event may have waited since before the watch
	}
	return s.hasReported(e), nil
}

// removedLately reports whether a position may have outlasted its watch.
func (w *Watcher) removedLately() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.lastRemoval) <= grace
}

// nameOf returns the name of the mailbox that has or had this ID, or "".
func (s *state) nameOf(id mailbox.ID) string {
	for name, pos := range s.Positions {
		if pos.IDs.has(id) {
			return name
		}
	}
	return ""
}

// begun reports whether a mailbox is among the watched names and patterns, and since when. The time
// is zero before the first poll.
func (s *state) begun(names []string, name string) (begun time.Time, watched bool) {
	for _, text := range names {
		namesAnother := text != name && s.Positions[text] != nil // see expand
		if name == "" || namesAnother || !matches(text, name) {
			continue
		}
		switch {
		case s.Positions[name] != nil:
			return s.Positions[name].Begun, true
		case s.Patterns[text] != nil:
			return s.Patterns[text].Begun, true
		}
		watched = true
	}
	return time.Time{}, watched
}

// hasReported reports whether a watch that has ended has reported all messages that e adds.
func (s *state) hasReported(e mailbox.Event) bool {
	for _, pos := range s.Positions {
		if pos.IDs.isCurrent(e.Mailbox) && !e.At.Before(pos.Begun) {
			return !e.Change.Truncated && len(uidset.Above(e.Change.Added, pos.Next-1)) == 0
		}
	}
	return false
}

// describeRetries is how long Describe takes an unexplained failure as temporary.
const describeRetries = time.Minute

// Describe implements newmail.Producer.
func (w *Watcher) Describe(
	ctx context.Context,
	e mailbox.Event,
	box mailstore.Info,
	uids imap.UIDSet,
) (newmail.Messages, error) {
	if box.Name == "" {
		return newmail.Messages{}, nil
	}
	ctx, _ = w.o.Store.ForMailbox(ctx, e.Mailbox) // without a credential, PeekOpen fails
	described, err := w.describeTogether(ctx, e, box, uids)
	if !isFetchError(err) || transient(err) || time.Since(e.At) < describeRetries {
		return described, err
	}
	// A damaged message must hold up neither the other messages nor later events.
	described = newmail.Messages{}
	for _, uid := range uidset.List(uids) {
		one, err := w.describeTogether(ctx, e, box, uidset.Of(uid))
		if err != nil && (!isFetchError(err) || transient(err)) {
			return nil, err
		}
		maps.Copy(described, one)
	}
	return described, nil
}

// describeTogether reads the messages with one FETCH.
func (w *Watcher) describeTogether(
	ctx context.Context,
	e mailbox.Event,
	box mailstore.Info,
	uids imap.UIDSet,
) (newmail.Messages, error) {
	var found map[imap.UID]*upstream.Peeked
	var fetchErr error
	err := w.o.Store.PeekOpen(ctx, e.Account, func(server *upstream.Peeker) error {
		_, err := server.Open(ctx, &box, uids, time.Time{})
		if err == nil {
			found, fetchErr = server.Fetch(ctx, uids, true)
		}
		if err == nil && fetchErr == nil {
			fetchErr = checkContent(ctx, server, box, uidset.List(uids), found)
		}
		return err
	})
	switch {
	case errors.Is(err, upstream.ErrUIDValidity):
		return nil, nil // the messages are gone
	case err != nil:
		return nil, err
	case fetchErr != nil:
		return nil, fetchError{&mailbox.Error{Kind: mailbox.Unavailable, Op: "UID " + uids.String(), Err: fetchErr}}
	}
	live := time.Since(e.At) < slowDelivery
	described := newmail.Messages{}
	for uid, m := range found {
		described[uid] = describe(m, looksDelivered(m, &box, e.At, live))
	}
	return described, nil
}

// Lookup returns a mailbox with its special uses. The user need not be watched.
func (w *Watcher) Lookup(ctx context.Context, user, name string) (box mailstore.Info, err error) {
	err = w.peek(ctx, user, func(server *upstream.Peeker) (err error) {
		box, err = server.Status(ctx, name)
		if err != nil {
			return err
		}
		_, err = server.Open(ctx, &box, imap.UIDSetNum(1), time.Time{})
		return err
	})
	return box, err
}
