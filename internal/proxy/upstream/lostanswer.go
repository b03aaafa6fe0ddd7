package upstream

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// If the answer to CREATE, DELETE or RENAME is lost, the client is told that the outcome is unknown. Its
// retry fails if the command has worked, so nothing would publish the events. Therefore the server is asked.

// lookupAfterLostAnswer is Lookup with a time limit.
func (s *Store) lookupAfterLostAnswer(ctx context.Context, sess *session, name string) (mailstore.Info, error) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	return s.Lookup(ctx, sess.id, name)
}

// publishIfCreated follows a CREATE. If the mailbox is older, and the session has not known it, the event is
// a repetition.
func (s *Store) publishIfCreated(ctx context.Context, sess *session, name string) {
	before := s.knownBox(sess, sess.serverName(name))
	info, err := s.lookupAfterLostAnswer(ctx, sess, name)
	if err != nil || before != nil && before.ID == info.ID {
		return
	}
	s.publish([]mailbox.Event{{Kind: mailbox.EventCreated, Account: sess.id, Mailbox: info.ID, Name: info.Name}})
}

// publishIfDeleted follows a DELETE.
func (s *Store) publishIfDeleted(ctx context.Context, sess *session, name string) {
	before := s.knownBox(sess, sess.serverName(name))
	_, err := s.lookupAfterLostAnswer(ctx, sess, name)
	if before != nil && mailbox.KindOf(err) == mailbox.NonExistent {
		s.forget(before, mailbox.EventDeleted) // with mailbox IDs, Lookup would first search for another name
	}
}

// showsRename reports whether the server's mailboxes are as after a RENAME.
func (s *Store) showsRename(ctx context.Context, sess *session, from, to string) bool {
	if _, err := s.lookupAfterLostAnswer(ctx, sess, to); err != nil {
		return false
	}
	if from == mailbox.Inbox { // it stays (RFC 9051 §6.3.6)
		return true
	}
	_, err := s.lookupAfterLostAnswer(ctx, sess, from)
	return mailbox.KindOf(err) == mailbox.NonExistent
}
