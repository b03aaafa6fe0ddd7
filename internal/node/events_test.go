package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestUpstreamWebhook: a webhook gets the changes on a backend, with the names of the user and
// the mailbox. After a restart, the events have the user's name even before the next login.
func TestUpstreamWebhook(t *testing.T) {
	users := make(chan string, 100)
	srv := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var e webhook.Event
		json.NewDecoder(r.Body).Decode(&e)
		users <- e.User
	}))
	defer srv.Close()
	c := load(t, fmt.Sprintf(`
[[upstream]]
name = "far"
users = ["ada"]
address = %q
tls = "none"
[[webhook]]
name = "crm"
url = %q
secret = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
users = ["ada"]
`, upstreamtest.Starling(t), srv.URL))
	account := func() mailbox.AccountID {
		n, stop := startQuiet(t, c)
		defer stop()
		u, err := n.rememberingNames(n.proxy).Verify(t.Context(), netip.MustParseAddr("127.0.0.1"), "ada", auth.Credentials{User: "ada", Password: "secret"})
		if err != nil {
			t.Fatal(err)
		}
		defer n.upstreams.EndLogin(u.Account)
		ctx := mailbox.WithCredential(t.Context(), u.Credential)
		box, err := n.store.Lookup(ctx, u.Account, mailbox.Inbox)
		if err != nil {
			t.Fatal(err)
		}
		backend := n.store.Traits(u.Account, u.Credential).Backend
		defer n.upstreams.Watch(backend.TrackedID(box.ID))()
		d, err := backend.Receive(ctx, strings.NewReader("Subject: x\r\n\r\n"), 100)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Discard()
		if _, err := n.store.Append(ctx, box.ID, []mailstore.Incoming{{Draft: d}}); err != nil {
			t.Fatal(err)
		}
		select {
		case user := <-users:
			if user != "ada" {
				t.Errorf("an event of the user %q", user)
			}
		case <-time.After(testTimeout):
			t.Fatal("no event")
		}
		return u.Account
	}()
	n, _ := startQuiet(t, c)
	e, err := n.hookNames.Event(t.Context(), mailbox.Event{Kind: mailbox.EventQuotaChanged, Account: account})
	if err != nil || e.User != "ada" {
		t.Errorf("after a restart: %+v, %v", e, err)
	}
}

// leaseOrder is a store that reports the name of a group after each request for its lease.
type leaseOrder struct {
	mailstore.Served
	asked chan string
}

func (s leaseOrder) GroupSources() []mailstore.GroupSource {
	list := s.Served.GroupSources()[:1]
	list[0].Groups = reportedLeases{list[0].Groups, s.asked}
	return list
}

type reportedLeases struct {
	mailstore.Groups
	asked chan string
}

func (g reportedLeases) LeaseGroup(ctx context.Context, name, holder string, ttl time.Duration) (*mailstore.Lease, error) {
	lease, err := g.Groups.LeaseGroup(ctx, name, holder, ttl)
	select {
	case g.asked <- name:
	default:
	}
	return lease, err
}

// At the first start, the group of a webhook exists before a watch can report anything.
func TestGroupsBeforeWatches(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer srv.Close()
	c := load(t, fmt.Sprintf(`
[[upstream]]
name = "far"
users = ["ada"]
address = %q
tls = "none"
[[watch]]
users = ["ada"]
password = "secret"
[[webhook]]
name = "crm"
url = %q
secret = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
`, upstreamtest.Starling(t), srv.URL))
	b := newBase(c, zerolog.Nop())
	store, err := awaitStoreStage(t.Context(), b, c, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer store.close(context.Background())
	cluster, err := newClusterStage(t.Context(), store, c, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.close(context.Background())
	asked := make(chan string, 100)
	cluster.store = leaseOrder{cluster.store, asked}
	events, err := newEventStage(cluster, c)
	if err != nil {
		t.Fatal(err)
	}
	defer events.close(context.Background())

	if err := (&Node{eventStage: events}).startGroups(c); err != nil {
		t.Fatal(err)
	}
	if first := <-asked; first != webhookGroup+"crm" {
		t.Errorf("the first group is %q", first)
	}
}
