package node

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// expungeEvery is the average time between two searches for old messages.
	expungeEvery = 6 * time.Hour
	// firstExpungeWithin is shorter, so that a node that restarts often searches too.
	firstExpungeWithin = time.Hour
)

// expungeOld deletes old messages from the mailboxes with the setting expunge, until ctx ends. If
// several nodes do so at the same time, the later ones find nothing to delete. The random pauses
// make this rare.
func (s *Server) expungeOld(ctx context.Context) {
	ctx = mailstore.WithActor(ctx, "automatic deletion of old mail")
	wait := rand.N(firstExpungeWithin)
	for pause.Sleep(ctx, wait) == nil {
		s.expungeOnce(ctx)
		wait = rand.N(2 * expungeEvery)
	}
}

func (s *Server) expungeOnce(ctx context.Context) {
	if clockHasJumped(s.local) { // all messages would seem old
		return
	}
	for _, box := range s.config.Load().Mailboxes.Default {
		if box.Expunge == 0 {
			continue
		}
		deleted, err := expungeFrom(ctx, s.admin, box, time.Now())
		if ctx.Err() != nil {
			return
		}
		if deleted > 0 {
			s.log.Info().Str("mailbox", box.Name).Int("messages", deleted).Msg("old messages are deleted")
		}
		if err != nil {
			s.log.Warn().Err(err).Str("mailbox", box.Name).Msg("some old messages are not deleted; trying again later")
		}
	}
}

// expungeFrom deletes messages from the mailbox box of all users: those that were saved there on a
// day before the time now - box.Expunge. It returns their number, and the first failure.
func expungeFrom(ctx context.Context, s *admin.Service, box config.Mailbox, now time.Time) (deleted int, err error) {
	w := admin.MailWork{
		Do:       admin.MailExpunge,
		Keys:     "SAVEDBEFORE " + now.Add(-box.Expunge).UTC().Format("2-Jan-2006"),
		Parallel: 1,
		Gentle:   true,
	}
	if box.Use != "" {
		w.Use = imap.MailboxAttr(box.Use)
	} else {
		w.Mailbox = box.Name
	}
	failed := s.Each(ctx, w, func(r admin.MailReport) {
		deleted += r.Count
		if r.Error != "" && err == nil {
			err = &mailbox.Error{Op: "expunge " + r.User + " " + r.Mailbox, Text: r.Error}
		}
	})
	if failed != nil && mailbox.KindOf(failed) != mailbox.NonExistent { // no user may have the mailbox
		err = failed
	}
	return deleted, err
}
