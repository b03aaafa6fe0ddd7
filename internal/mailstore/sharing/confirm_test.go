package sharing

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// TestConfirm: a table that is right stays the same, so that nobody is woken. Otherwise it is corrected.
func TestConfirm(t *testing.T) {
	for name, confirm := range confirmations(t.Context()) {
		s := &source{rights: mailbox.AllRights}
		w := Watch(s, zerolog.Nop())
		defer w.Close()
		if err := w.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		before := w.Table()
		if err := confirm(w); err != nil || w.Table() != before {
			t.Errorf("%s: a right table was replaced, or: %v", name, err)
		}
		failure := errors.New("no database")
		s.set(0, failure)
		if err := confirm(w); err != failure || w.Table() != before {
			t.Errorf("%s: an error has changed the table, or is lost: %v", name, err)
		}
		for _, rights := range []mailbox.Rights{mailbox.RightLookup, 0, mailbox.RightRead} {
			s.set(rights, nil)
			err := confirm(w)
			if got := w.Table().Rights(guest, owner, box); err != nil || got != rights {
				t.Errorf("%s: rights %q, want %q; %v", name, got, rights, err)
			}
		}
	}
}

func confirmations(ctx context.Context) map[string]func(*Watcher) error {
	return map[string]func(*Watcher) error{
		"rights": func(w *Watcher) error {
			return w.ConfirmRights(ctx, guest, map[mailbox.ID]mailbox.AccountID{box: owner})
		},
		"grants": func(w *Watcher) error { return w.ConfirmGrants(ctx, owner, box) },
	}
}

// A groupSource gives rights to the group $staff, and has the guest in one group, or in none.
type groupSource struct {
	Source
	group string
}

func (s *groupSource) ACL(context.Context) (acl mailbox.ACL, err error) {
	staff := mailbox.Grantee{Group: "$staff"}
	acl.Grants = []mailbox.Grant{{Mailbox: box, Owner: owner, OwnerName: "owner", To: staff, ToName: staff.Group, Rights: mailbox.RightRead}}
	if s.group != "" {
		acl.Members = []mailbox.Member{{Group: s.group, User: guest.Account, Name: guest.Name}}
	}
	return acl, nil
}

func (s *groupSource) ACLOf(ctx context.Context, _ []mailbox.AccountID) (mailbox.ACL, error) {
	return s.ACL(ctx)
}

func (s *groupSource) RightsOf(ctx context.Context, _ mailbox.AccountID, _ []mailbox.ID) (mailbox.ACL, error) {
	return s.ACL(ctx)
}

// TestConfirmGroups: the user joins and leaves a group, and the Watcher gets no event.
func TestConfirmGroups(t *testing.T) {
	s := new(groupSource)
	w := Watch(s, zerolog.Nop())
	defer w.Close()
	if err := w.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, group := range []string{"$staff", "$staff", "$other", "$staff", ""} {
		before, isChange := w.Table(), s.group != group
		s.group = group
		err := confirmations(t.Context())["rights"](w)
		got := w.Table().Rights(guest, owner, box)
		if err != nil || (got != 0) != (group == "$staff") || (w.Table() != before) != isChange {
			t.Errorf("in %q: rights %q, another table: %t; %v", group, got, w.Table() != before, err)
		}
	}
}

// TestEachChangeIsPending: until a change is read, sessions must not trust the table.
func TestEachChangeIsPending(t *testing.T) {
	for name, announce := range map[string]func(*Watcher){
		"an account": func(w *Watcher) { w.OnEvents(rightsChanged(owner)) },
		"a mailbox": func(w *Watcher) {
			w.OnEvents([]mailbox.Event{{Kind: mailbox.EventACLChanged, Account: owner, Mailbox: box}})
		},
		"lost events": (*Watcher).Lost,
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &source{err: errors.New("the store is down")}
			w := Watch(s, zerolog.Nop())
			defer w.Close()
			announce(w)
			synctest.Wait()
			if heard, isPending := w.Pending(); heard != 1 || !isPending {
				t.Errorf("%s, during the outage: %d changes, pending: %t", name, heard, isPending)
			}
			s.set(0, nil)
			synctest.Sleep(retryAfter)
			if heard, isPending := w.Pending(); heard != 1 || isPending {
				t.Errorf("%s, after the outage: %d changes, pending: %t", name, heard, isPending)
			}
		})
	}
}

// A heldSource delays the results of ACLOf until release is closed.
type heldSource struct {
	source
	release chan struct{}
}

func (s *heldSource) ACLOf(ctx context.Context, accounts []mailbox.AccountID) (mailbox.ACL, error) {
	acl, err := s.source.ACLOf(ctx, accounts)
	<-s.release
	return acl, err
}

// TestConfirmOutlastsOlderRead: a right was given and revoked again, and the Watcher is still reading the
// state in between.
func TestConfirmOutlastsOlderRead(t *testing.T) {
	for name := range confirmations(t.Context()) {
		synctest.Test(t, func(t *testing.T) {
			s := &heldSource{release: make(chan struct{})}
			w := Watch(s, zerolog.Nop())
			defer w.Close()
			s.set(mailbox.AllRights, nil)
			w.OnEvents([]mailbox.Event{{Kind: mailbox.EventACLChanged, Account: owner}})
			synctest.Wait()
			if _, isPending := w.Pending(); !isPending {
				t.Error("a change that is being read is not pending")
			}
			s.set(0, nil)
			confirmed := make(chan error)
			go func() { confirmed <- confirmations(t.Context())[name](w) }()
			synctest.Wait()
			close(s.release)
			err := <-confirmed
			synctest.Wait()
			if got := w.Table().Rights(guest, owner, box); err != nil || got != 0 {
				t.Errorf("%s: rights %q, %v", name, got, err)
			}
			if _, isPending := w.Pending(); isPending {
				t.Error("a change that was read is pending")
			}
		})
	}
}
