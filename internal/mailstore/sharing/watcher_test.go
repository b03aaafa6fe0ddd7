package sharing

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// A source has rights of one user, and can fail.
type source struct {
	mu     sync.Mutex
	rights mailbox.Rights
	err    error
	reads  int
}

func (s *source) set(r mailbox.Rights, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rights, s.err = r, err
}

func (s *source) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reads
}

var (
	owner, guest = mailbox.AccountID{1}, User{Account: mailbox.AccountID{2}, Name: "guest"}
	box          = mailbox.ID{1}
)

func (s *source) ACL(context.Context) (mailbox.ACL, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads++
	return mailbox.ACL{Grants: []mailbox.Grant{{Mailbox: box, Owner: owner, OwnerName: "owner", To: mailbox.Grantee{User: guest.Account}, ToName: guest.Name, Rights: s.rights}}}, s.err
}

func (s *source) ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error) {
	all, err := s.ACL(ctx)
	acl := mailbox.ACL{}
	for _, a := range accounts {
		if a == owner {
			acl.Grants = append(acl.Grants, all.Grants...)
		}
	}
	return acl, err
}

func (s *source) GrantsOn(ctx context.Context, id mailbox.ID) ([]mailbox.Grant, error) {
	all, err := s.ACL(ctx)
	if id != box {
		return nil, err
	}
	return all.Grants, err
}

func (s *source) RightsOf(ctx context.Context, _ mailbox.AccountID, _ []mailbox.ID) (mailbox.ACL, error) {
	return s.ACL(ctx)
}

// TestWatcher checks which events make a Watcher read the rights again, and that it tries again
// after errors.
func TestWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(source)
		s.set(mailbox.RightRead, nil)
		w := Watch(s, zerolog.Nop())
		defer w.Close()
		changed := 0
		w.OnChange(func() { changed++ })
		check := func(when string, want mailbox.Rights) {
			t.Helper()
			synctest.Wait()
			if got := w.Table().Rights(guest, owner, box); got != want {
				t.Errorf("%s: rights %q, want %q", when, got, want)
			}
		}
		check("at first", 0)
		if err := w.Refresh(t.Context()); err != nil || changed != 1 {
			t.Error(err, changed)
		}
		check("after Refresh", mailbox.RightRead)
		if err := w.Update(t.Context(), owner, owner); err != nil || len(w.Table().Grants(box)) != 1 {
			t.Error("rights after two changes of one owner:", w.Table().Grants(box), err)
		}
		for name, c := range map[string]struct {
			event mailbox.Event
			read  bool
		}{
			"rights":          {mailbox.Event{Kind: mailbox.EventACLChanged, Account: owner, Mailbox: box}, true},
			"mailbox deleted": {mailbox.Event{Kind: mailbox.EventDeleted, Account: owner, Mailbox: box}, true},
			"another deleted": {mailbox.Event{Kind: mailbox.EventDeleted, Account: owner, Mailbox: mailbox.ID{9}}, false},
			"user removed":    {mailbox.Event{Kind: mailbox.EventCredentialsChanged, Account: guest.Account, User: guest.Account}, true},
			"subscription":    {mailbox.Event{Kind: mailbox.EventSubscribed, Account: owner}, false},
		} {
			before := s.count()
			w.OnEvents([]mailbox.Event{c.event})
			synctest.Wait()
			if read := s.count() > before; read != c.read {
				t.Errorf("%s: rights read again: %v", name, read)
			}
		}
		s.set(0, errors.New("the store is down"))
		w.Lost()
		check("while the store is down", mailbox.RightRead)
		s.set(mailbox.AllRights, nil)
		time.Sleep(2 * retryAfter)
		check("when the store is back", mailbox.AllRights)

		// The directory of several databases gets the new name after the event.
		before := s.count()
		w.OnEvents([]mailbox.Event{{Kind: mailbox.EventCredentialsChanged, Account: guest.Account, Name: "new", OldName: guest.Name}})
		synctest.Sleep(2 * retryAfter)
		if n := s.count() - before; n != 2 {
			t.Errorf("after another name, the rights were read %d times, want 2", n)
		}
	})
}

// TestSourceWithoutAccounts: a Source that can only read all rights also serves for updates.
func TestSourceWithoutAccounts(t *testing.T) {
	s := &source{rights: mailbox.AllRights}
	w := Watch(struct{ Source }{s}, zerolog.Nop())
	defer w.Close()
	before := w.Table()
	if err := w.Update(t.Context(), owner); err != nil || s.count() != 1 || w.Table() == before {
		t.Errorf("%d reads, %v", s.count(), err)
	}
}

// TestRevocationOutlastsAnOutage: a right that is taken while the store is down ends when it is back.
func TestRevocationOutlastsAnOutage(t *testing.T) {
	for _, event := range []mailbox.Event{
		{Kind: mailbox.EventACLChanged, Account: owner},
		{Kind: mailbox.EventCredentialsChanged, Account: guest.Account},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &source{rights: mailbox.RightRead}
			w := Watch(s, zerolog.Nop())
			defer w.Close()
			w.Lost()
			synctest.Wait()
			s.set(0, errors.New("the store is down"))
			w.OnEvents([]mailbox.Event{event})
			time.Sleep(retryAfter * 5 / 2)
			during := w.Table().Rights(guest, owner, box)
			s.set(0, nil)
			time.Sleep(time.Minute)
			after := w.Table().Rights(guest, owner, box)
			if during != mailbox.RightRead || after != 0 || s.count() != 5 {
				t.Errorf("%v: rights %q during the outage, %q after it; %d reads", event.Kind, during, after, s.count())
			}
		})
	}
}
