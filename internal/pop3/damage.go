package pop3

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore/suspects"
	"github.com/starling-mail/starling/mailbox"
)

// Many clients give up at a message that they cannot retrieve, and never send QUIT. They would get no later mail,
// and the earlier mail at each poll. So the next listing leaves out a message while the store calls it damaged.

const (
	// damageSearchTime limits how long a client waits while the session looks for further damage.
	damageSearchTime = 5 * time.Second
	// recheckTime limits how long a login waits while the session reads the suspects again.
	recheckTime = 2 * time.Second
	// maxLoggedUIDs limits the messages that one line of the log names.
	maxLoggedUIDs = 20
)

// leaveOutDamaged removes the suspects that are still damaged from the listing. If the time does not suffice, the
// store's last answer counts for the rest, which the next login reads first.
func (s *Session) leaveOutDamaged(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, recheckTime)
	defer cancel()
	var damaged []imap.UID
	for _, suspect := range s.suspects.In(s.drop.inbox.ID) {
		isDamaged := ctx.Err() == nil && s.isDamaged(ctx, suspect.UID)
		isUndecided := ctx.Err() != nil && suspect.Damaged
		if isDamaged || isUndecided {
			damaged = append(damaged, suspect.UID)
		}
	}
	if len(damaged) == 0 {
		return
	}
	slices.Sort(damaged)
	s.drop.messages = slices.DeleteFunc(s.drop.messages, func(m message) bool {
		_, found := slices.BinarySearch(damaged, m.uid)
		return found
	})
	named := imap.UIDSetNum(damaged[:min(len(damaged), maxLoggedUIDs)]...)
	s.log.Warn().Int("count", len(damaged)).Stringer("uids", named).Msg("damaged messages in INBOX are left out for POP3")
}

// isDamaged reads a message to its end, and updates the suspects. In an outage it returns false.
func (s *Session) isDamaged(ctx context.Context, uid imap.UID) bool {
	err := s.drop.readThrough(ctx, uid)
	switch {
	case mailbox.KindOf(err) == mailbox.Corrupt:
		s.addSuspect(uid)
		return true
	case err == nil, mailbox.KindOf(err) == mailbox.Expunged:
		s.suspects.Remove(suspects.Key{Box: s.drop.inbox.ID, UID: uid})
	}
	return false
}

// readThrough reads a message and shows it to nobody, so it needs no guard.
func (d *maildrop) readThrough(ctx context.Context, uid imap.UID) error {
	body, err := d.store.Body(ctx, d.inbox.ID, uid)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(io.Discard, io.NewSectionReader(body, 0, body.Size()))
	return err
}

func (s *Session) addSuspect(uid imap.UID) {
	s.suspects.Add(suspects.Message{Box: s.drop.inbox.ID, UID: uid, User: s.user, Mailbox: mailbox.Inbox, Damaged: true})
}

// noteDamage records a message that could not be sent. The first time, it also checks the later messages: each
// further damaged one would cost the client another poll, and the earlier mail once more.
func (s *Session) noteDamage(ctx context.Context, req request, cause error) {
	s.log.Error().Err(cause).Uint32("uid", uint32(req.message.uid)).Msg("a message cannot be read")
	s.addSuspect(req.message.uid)
	if s.hasSoughtDamage {
		return
	}
	s.hasSoughtDamage = true
	ctx, cancel := context.WithTimeout(ctx, damageSearchTime)
	defer cancel()
	for _, later := range s.drop.messages[req.number:] {
		if ctx.Err() != nil {
			return
		}
		s.isDamaged(ctx, later.uid)
	}
}
