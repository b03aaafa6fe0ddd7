package tracker

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

var ada, bob = mailbox.AccountID{1}, mailbox.AccountID{2}

// invite makes \Seen private, and opens a View of the guest ada.
func (s *scene) invite() (*View, *counter) {
	s.t.privateSeen = true
	calls := new(counter)
	v, err := s.set.OpenAs(s.Context(), s.store.box, ada, calls)
	s.must(err)
	v.Select()
	return v, calls
}

// markSeen delivers the Change by which a guest sets a private \Seen.
func (s *scene) markSeen(guest mailbox.AccountID, uid imap.UID) {
	s.send(s.store.change(func(c *mailbox.Change) {
		c.Flags = []mailbox.FlagChange{{UIDs: imap.UIDSetNum(uid), Flags: mailbox.Flags{System: mailbox.Seen}, User: guest}}
	}))
}

func TestGuests(t *testing.T) {
	inScenes(t, map[string]func(*scene){
		`only guests have a private \Seen`: func(s *scene) {
			guest, _ := s.invite()
			s.want("the guest", guest.HasPrivateSeen(), true)
			s.want("the owner", s.v.HasPrivateSeen(), false)
			s.t.privateSeen = false
			s.want(`the guest with a shared \Seen`, guest.HasPrivateSeen(), false)
		},
		`the owner's \Seen says nothing to a guest`: func(s *scene) {
			guest, _ := s.invite()
			s.want("the guest's first unseen message", guest.Select().FirstUnseen, uint32(0))
			s.want("the owner's", s.v.Select().FirstUnseen, uint32(1))
			s.flag(imap.FlagSeen, 1)
			_, err := s.flags(1)
			s.must(err)
			s.want("for the guest", guest.MaybeUnseen(imap.UIDSetNum(1, 2)).String(), "1:2")
			s.want("for the owner", s.v.MaybeUnseen(imap.UIDSetNum(1, 2)).String(), "2")
		},
		"a private change concerns one user": func(s *scene) {
			_, calls := s.invite()
			s.markSeen(bob, 1)
			s.want("entries for a guest without a View", len(s.t.log.entries), 0)
			s.markSeen(ada, 1)
			s.want("calls for the guest", calls.n.Load(), int64(1))
			s.want("calls for the owner", s.c.n.Load(), int64(0))
			rows, unknown := s.t.log.values(imap.UIDSetNum(1), 0, &s.t.index, nil)
			s.want("shared flags in the log", len(rows), 0)
			s.want("unknown flags", unknown.String(), "1")
		},
		"each user sees other changes": func(s *scene) {
			guest, _ := s.invite()
			e := &flagEntry{owner: imap.UIDSetNum(1)}
			for user, want := range map[mailbox.AccountID][2]string{{}: {"1:2", "2"}, ada: {"", "1:2"}, bob: {"", ""}} {
				f := mailbox.FlagChange{UIDs: imap.UIDSetNum(1, 2), User: user}
				s.want("owner and guest", [2]string{s.v.seen(e, f).String(), guest.seen(e, f).String()}, want)
			}
		},
		"all learn of the end": func(s *scene) {
			guest, calls := s.invite()
			s.delete()
			s.want("calls", calls.n.Load()+s.c.n.Load(), int64(2))
			_, err := guest.Flags(s.Context(), imap.UIDSetNum(1), nil)
			s.want("error", mailbox.KindOf(err), mailbox.NonExistent)
			s.wantReads("Page", 0)
		},
	})
}
