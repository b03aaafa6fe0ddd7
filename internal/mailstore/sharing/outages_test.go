package sharing

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// A slowSource takes a second for each read of some accounts, whatever its context says.
type slowSource struct {
	source
	asked [][]mailbox.AccountID
}

func (s *slowSource) ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error) {
	time.Sleep(time.Second)
	s.asked = append(s.asked, accounts)
	return s.source.ACLOf(ctx, accounts)
}

func rightsChanged(account mailbox.AccountID) []mailbox.Event {
	return []mailbox.Event{{Kind: mailbox.EventACLChanged, Account: account}}
}

func TestWatcherWithSlowSource(t *testing.T) {
	for name, play := range map[string]func(*testing.T, *Watcher, *slowSource){
		"an event reads only its own account": func(t *testing.T, w *Watcher, s *slowSource) {
			for _, account := range []mailbox.AccountID{owner, guest.Account} {
				w.OnEvents(rightsChanged(account))
				time.Sleep(time.Minute)
			}
			w.Close()
			want := [][]mailbox.AccountID{{owner}, {guest.Account}}
			if !slices.EqualFunc(s.asked, want, slices.Equal) {
				t.Errorf("got the reads %v, want %v", s.asked, want)
			}
		},
		"an account that is named twice has its rights once": func(t *testing.T, w *Watcher, s *slowSource) {
			accounts := []mailbox.AccountID{owner, guest.Account, owner}
			err := w.Update(t.Context(), accounts...)
			if grants := w.Table().Grants(box); err != nil || len(grants) != 1 {
				t.Errorf("got %v and %v", grants, err)
			}
			if !slices.Equal(accounts, []mailbox.AccountID{owner, guest.Account, owner}) {
				t.Errorf("the caller's list has become %v", accounts)
			}
		},
		"a loss during a failed read is not forgotten": func(t *testing.T, w *Watcher, s *slowSource) {
			s.set(0, errors.New("the store is down"))
			w.OnEvents(rightsChanged(guest.Account))
			synctest.Wait()
			w.Lost()
			synctest.Sleep(time.Second)
			s.set(mailbox.RightRead, nil)
			time.Sleep(time.Minute)
			if got := w.Table().Rights(guest, owner, box); got != mailbox.RightRead {
				t.Errorf("got the rights %q", got)
			}
		},
		"Close waits for a read": func(t *testing.T, w *Watcher, s *slowSource) {
			w.OnEvents(rightsChanged(owner))
			synctest.Wait()
			w.Close()
			if s.count() != 1 {
				t.Error("the read is still running")
			}
		},
		"Close ends the attempts": func(t *testing.T, w *Watcher, s *slowSource) {
			s.set(0, errors.New("the store is down"))
			w.Lost()
			synctest.Wait()
			w.Close()
			if reads := s.count(); reads != 1 {
				t.Errorf("got %d reads, want 1", reads)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := new(slowSource)
				s.set(mailbox.RightRead, nil)
				w := Watch(s, zerolog.Nop())
				defer w.Close()
				play(t, w, s)
			})
		})
	}
}
