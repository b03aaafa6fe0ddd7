package upstream

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// APPEND, COPY and MOVE need only the name of their destination. A user may have the right to add
// messages to a mailbox, but not to ask for its status. So the server's answer decides whether a
// destination exists.

// Destination returns a mailbox to which messages can be added under its ID, until done is called.
func (r remote) Destination(ctx context.Context, name string) (info mailstore.Info, done func(), err error) {
	const op = "find mailbox"
	s, sess := r.store, r.session
	ctx = r.context(ctx)
	if sess == nil {
		return info, nil, s.noUser(ctx)
	}
	if err := mailbox.CheckName(name); err != nil {
		return info, nil, &mailbox.Error{Kind: mailbox.NonExistent, Op: op, Err: err}
	}
	name, err = sess.shownName(ctx, name)
	if err != nil {
		return info, nil, err
	}
	if known, ok := r.CachedMailbox(name, false); ok {
		return known, func() {}, nil
	}
	if isBelowInbox(name) && sess.inboxNames.Load() == nil {
		_, _ = s.Names(ctx, sess.id) // the list shows how the server spells INBOX; the command works without it
	}

	id := mailbox.ID(hash("starling destination", fmt.Sprint(rand.Uint64(), rand.Uint64())))
	b := &box{ID: id, Account: sess.id, session: sess, name: sess.serverName(name), onlyName: true}
	b.status.Store(new(imapclient.StatusData))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.tracked[id] = b
	done = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.tracked, id)
	}
	return mailstore.Info{ID: id, Account: sess.id, Name: name}, done, nil
}

// identify completes a destination of which only the name was known, after the server has added
// messages to it. So sessions that watch the mailbox get a hint. uidValidity is that of the server's
// answer, or 0.
func (s *Store) identify(ctx context.Context, b *box, uidValidity uint32) {
	if !b.onlyName || uidValidity != 0 && uidValidity == b.uidValidity {
		return
	}
	sess := b.session
	b.uidValidity = uidValidity
	if sess.namesOnly && uidValidity != 0 {
		b.ID = sess.boxID(b.name, &imapclient.StatusData{UIDValidity: uidValidity})
		return
	}
	info, err := s.Lookup(mailbox.WithCredential(ctx, sess.Credential), sess.id, toLocalName(b.name, sess.delimiter))
	if err == nil { // otherwise the user cannot watch it either
		b.ID, b.uidValidity = info.ID, info.UIDValidity
	}
}
