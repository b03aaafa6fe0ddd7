package node

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
	"github.com/starling-mail/starling/mailbox"
)

// recordingUsers counts the writes about logins. UpdateUser waits until release is closed.
type recordingUsers struct {
	mailstore.Users
	release chan struct{}
	updates atomic.Int64
	batches []int
}

func (r *recordingUsers) UpdateUser(context.Context, mailbox.AccountID, mailbox.UserChange) error {
	r.updates.Add(1)
	<-r.release
	return nil
}

func (r *recordingUsers) RecordLogins(_ context.Context, logins map[string]mailbox.LastLogin) error {
	r.batches = append(r.batches, len(logins))
	return nil
}

// TestSimultaneousUsesOfAppPassword: the connections of one client cost one write.
func TestSimultaneousUsesOfAppPassword(t *testing.T) {
	store := &recordingUsers{release: make(chan struct{})}
	uses := newAppPasswordUses(store, zerolog.Nop())
	uses.record(mailbox.User{Name: "ada"}, mailbox.AppPasswordUse{Hash: "phone"})
	uses.record(mailbox.User{Name: "ada"}, mailbox.AppPasswordUse{Hash: "phone"})
	close(store.release)
	uses.wait()
	if got := store.updates.Load(); got != 1 {
		t.Errorf("%d writes", got)
	}
}

func TestLastLoginsInBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := new(recordingUsers)
		logins := newLastLogins(store, zerolog.Nop())
		for i := range loginsAtOnce + 1 {
			logins.record(&auth.Login{Name: strconv.Itoa(i)}, netip.Addr{}, "imap")
		}
		logins.write()
		if want := []int{loginsAtOnce, 1}; !slices.Equal(store.batches, want) {
			t.Errorf("%v, want %v", store.batches, want)
		}
	})
}

// TestOutdatedPassthroughLogins: the store decides about local users and about their administrators, but
// not about users of backends.
func TestOutdatedPassthroughLogins(t *testing.T) {
	t.Parallel()
	s, ctx := runSite(t, ""), t.Context()
	ada, err := s.local.AddUser(ctx, mailbox.User{Name: "ada", Password: "hash"}, nil)
	s.must(err)
	demoted, err := s.local.AddUser(ctx, mailbox.User{Name: "root", Password: "hash"}, nil)
	s.must(err)
	login := auth.NewLogin(ada, auth.ByPassword)
	if s.passthroughLogins.outdated(ctx, &login) || s.passthroughLogins.outdated(ctx, &auth.Login{Name: "far", Method: auth.ByBackend}) {
		t.Error("a valid login is outdated")
	}
	login.Agent = &auth.Agent{Name: demoted.Name, Account: demoted.Account}
	if !s.passthroughLogins.outdated(ctx, &login) {
		t.Error("a former administrator stays logged in")
	}
}

// TestUserDisabledDuringPassthroughLogin: the event comes before the session that it should end.
func TestUserDisabledDuringPassthroughLogin(t *testing.T) {
	t.Parallel()
	s, _ := passthroughNode(t)
	disable := func(ctx context.Context, _ *passthrough.Target) error {
		err := s.admin.Accounts.Disable(ctx, "ada")
		s.passthroughLogins.endOutdated(func(*passthrough.Session) bool { return true })
		return err
	}
	credentials := auth.Credentials{User: "ada", Password: "own password"}
	_, err := s.passthroughLogins.logIn(t.Context(), passthrough.POP3, netip.Addr{}, credentials, disable)
	if !errors.Is(err, auth.ErrCredentials) {
		t.Error(err)
	}
}
