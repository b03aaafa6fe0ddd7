package lmtp

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// settledRoutes are those of a cluster in which no user is being switched.
type settledRoutes struct{}

func (settledRoutes) Known() <-chan struct{} {
	known := make(chan struct{})
	close(known)
	return known
}

func (settledRoutes) Switching(string) <-chan struct{} { return nil }
func (settledRoutes) LeftStore(string) bool            { return false }

// entrances are the ways to name a recipient. Each returns the reply's code, or "" for success.
var entrances = map[string]func(t *testing.T, s *testServer, to string) string{
	"LMTP": func(t *testing.T, s *testServer, to string) string {
		c := s.client(t)
		reply := send(t, c, "", testMail, to)[to]
		if err := c.Noop(); err != nil { // its reply shows that the transaction has ended
			t.Fatal(err)
		}
		return reply
	},
	"Deliver": func(t *testing.T, s *testServer, to string) string {
		return s.codeOf(t, s.Deliver(t.Context(), to, "", strings.NewReader(testMail)))
	},
	"CheckRecipient": func(t *testing.T, s *testServer, to string) string {
		return s.codeOf(t, s.CheckRecipient(t.Context(), to))
	},
}

func (s *testServer) codeOf(t *testing.T, err error) string {
	if err == nil {
		return ""
	}
	return code(t, s.status(err))
}

// A deferringStore defers mail for addresses that contain "doubt", and knows that "bob+exact" has no detail.
type deferringStore struct{ *fakeStore }

func (deferringStore) Narrow(candidates []auth.Recipient) []auth.Recipient {
	if candidates[0].Name == "bob+exact@example.org" {
		return candidates[:1]
	}
	return candidates
}

func (s deferringStore) CheckFallback(candidates []auth.Recipient, _ string, _ bool) error {
	return s.DeferUnknown(context.Background(), candidates[0].Name)
}

func (deferringStore) DeferUnknown(_ context.Context, address string) error {
	if strings.Contains(address, "doubt") {
		return failed("recipient", mailbox.Unavailable)
	}
	return nil
}

// User leaves the names that contain "far" to a backend.
func (s deferringStore) User(ctx context.Context, name string) (mailbox.User, error) {
	if strings.Contains(name, "far") {
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.Unavailable, Op: "user", Err: ErrElsewhere}
	}
	return s.fakeStore.User(ctx, name)
}

// TestEachRecipientAtEachEntrance: all entrances give the same answer. Afterwards they hold neither a
// backend nor a user whom a migration would have to wait for.
func TestEachRecipientAtEachEntrance(t *testing.T) {
	const deferred, unknown = "451 4.3.0", "550 5.1.1"
	backend := script(t, nil, map[string]string{"RCPT TO:<far-unknown": "550 5.1.1 No such user"})
	var routesInUse atomic.Int32
	route := func(_ context.Context, name string) (*Route, error) {
		switch name {
		case "far-moved@example.org":
			return nil, gate.ErrInStore("bob@example.org")
		case "far-lost@example.org":
			return nil, gate.ErrInStore("nobody@example.org")
		case "far-down@example.org":
			return nil, failed("route", mailbox.Unavailable)
		}
		routesInUse.Add(1)
		return &Route{Address: backend.address, Done: func() { routesInUse.Add(-1) }}, nil
	}
	g := gate.New(settledRoutes{}, nil)
	g.Pause("far-paused@example.org", "test", "", time.Hour)
	defer g.Resume("far-paused@example.org", "test")
	s := newTestServer(t, func(o *Options) {
		store := o.Store.(*fakeStore)
		o.Store = deferringStore{store}
		o.Gate = g
		o.Route = route
		o.Full = func(_ context.Context, account mailbox.AccountID) (bool, error) {
			return account.IsZero() || account == store.account("full"), nil
		}
	})
	noWait, cancel := context.WithCancel(t.Context())
	cancel()
	for user, want := range map[string]string{
		"alice":             "",
		"full":              "452 4.2.2",
		"nobody":            unknown,
		"nobody-in-doubt":   deferred,
		"bob+exact":         unknown,
		"bob+doubt":         deferred,
		"disabled+far":      "450 4.2.1",
		"lookup-down+far":   deferred,
		"far":               "",
		"far+detail":        "",
		"far+doubt":         deferred,
		"far-unknown":       unknown,
		"far-unknown+doubt": unknown,
		"far-moved":         "",
		"far-lost":          deferred,
		"far-down":          deferred,
		"far-paused":        deferred,
		"far-paused+detail": deferred,
	} {
		to := user + "@example.org"
		for name, enter := range entrances {
			if got := enter(t, s, to); got != want {
				t.Errorf("%s for %s: got %q, want %q", name, user, got, want)
			}
			if err := g.Drain(noWait, []string{to}, "", nil); err != nil || routesInUse.Load() != 0 {
				t.Fatalf("after %s for %s: %d routes in use; a migration gets %v", name, user, routesInUse.Load(), err)
			}
		}
	}
	if got := len(s.store.delivered("bob", "INBOX")); got != 2 {
		t.Errorf("the migrated user has %d mails, want 2", got)
	}
}

// TestAnswersOfFindAreUsed: the store is not asked again for the quota and for INBOX.
func TestAnswersOfFindAreUsed(t *testing.T) {
	s := newTestServer(t, func(o *Options) {
		inbox := o.Store.(*fakeStore).box("alice", "found")
		o.Find = func(context.Context, string) (mailstore.Recipient, error) {
			return mailstore.Recipient{Inbox: inbox, Room: true}, nil
		}
		o.Full = func(context.Context, mailbox.AccountID) (bool, error) { return true, nil }
	})
	for name, enter := range entrances {
		if got := enter(t, s, "alice@example.org"); got != "" {
			t.Errorf("%s: %s", name, got)
		}
	}
	if got := len(s.store.delivered("alice", "found")); got != 2 {
		t.Errorf("%d mails, want 2", got)
	}
	if err := newTestServer(t, nil).CheckRecipient(t.Context(), "alice"); err != nil {
		t.Errorf("without quotas: %v", err)
	}
}

// A brokenMailbox is a store that cannot append to one mailbox.
type brokenMailbox struct {
	*fakeStore
	id  mailbox.ID
	err error
}

func (s brokenMailbox) Append(ctx context.Context, box mailbox.ID, list []mailstore.Incoming) (mailstore.Appended, error) {
	if box == s.id {
		return mailstore.Appended{}, s.err
	}
	return s.fakeStore.Append(ctx, box, list)
}

// TestMailboxOfDetailFails: only mail for a mailbox that was just deleted goes to INBOX.
func TestMailboxOfDetailFails(t *testing.T) {
	for kind, want := range map[mailbox.Kind]int{mailbox.NonExistent: 1, mailbox.Unknown: 0} {
		failure := failed("append", kind)
		s := newTestServer(t, func(o *Options) {
			store := o.Store.(*fakeStore)
			o.Store = brokenMailbox{store, store.box("alice", "Work"), failure}
		})
		err := s.Deliver(t.Context(), "alice+Work", "", strings.NewReader(testMail))
		if got := len(s.store.delivered("alice", "INBOX")); got != want || errors.Is(err, failure) != (want == 0) {
			t.Errorf("%v: %d mails in INBOX, %v", kind, got, err)
		}
	}
}
