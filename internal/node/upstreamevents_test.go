package node

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/webhook"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/routed"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestUpstreamEvents: a durable group gets the change of a mailbox on a backend, even after a
// restart of this node. The mailbox has its name then, although the user is not logged in.
func TestUpstreamEvents(t *testing.T) {
	c := load(t, fmt.Sprintf("[[upstream]]\nname = \"far\"\nusers = [\"ada\"]\naddress = %q\ntls = \"none\"\n", upstreamtest.Starling(t)))
	// serve starts a node. It calls f with the node, with the source of the events of backends,
	// and with the lease of a group there.
	serve := func(f func(*Server, mailstore.GroupSource, *mailstore.Lease)) {
		t.Helper()
		n, stop := startQuiet(t, c)
		defer stop()
		for _, source := range n.store.GroupSources() {
			if source.Name != routed.UpstreamSource {
				continue
			}
			l, err := source.LeaseGroup(t.Context(), "index", "a", time.Hour)
			if err != nil || l == nil {
				t.Fatalf("lease %+v, %v", l, err)
			}
			f(n, source, l)
			return
		}
		t.Fatal("upstreams are no source of events")
	}
	var inbox mailbox.ID
	// has reports whether the source has an event about INBOX. If message is true, the event must
	// have a new message.
	has := func(source mailstore.GroupSource, l *mailstore.Lease, message bool) bool {
		t.Helper()
		events, _, err := source.ReadFeed(t.Context(), l.Cursor, 100)
		if err != nil {
			t.Fatal(err)
		}
		return slices.ContainsFunc(events, func(e mailbox.Event) bool {
			return e.Mailbox == inbox && e.Change != nil && (e.Change.Added != nil || !message)
		})
	}
	await := func(source mailstore.GroupSource, l *mailstore.Lease, message bool) {
		t.Helper()
		testwait.Until(t, "the group gets the change", func() bool { return has(source, l, message) })
	}
	serve(func(n *Server, source mailstore.GroupSource, l *mailstore.Lease) {
		u, err := n.proxy.Verify(t.Context(), netip.MustParseAddr("127.0.0.1"), "ada", auth.Credentials{User: "ada", Password: "secret"})
		if err != nil {
			t.Fatal(err)
		}
		defer n.upstreams.EndLogin(u.Account)
		ctx := mailbox.WithCredential(t.Context(), u.Credential)
		box, err := n.store.Lookup(ctx, u.Account, mailbox.Inbox)
		if err != nil {
			t.Fatal(err)
		}
		inbox = box.ID
		backend := n.store.Traits(u.Account, u.Credential).Backend
		defer n.upstreams.Watch(backend.TrackedID(inbox))()
		await(source, l, false) // the first Change only reports the current state of the mailbox
		d, err := backend.Receive(ctx, strings.NewReader("Subject: x\r\n\r\n"), 100)
		if err != nil {
			t.Fatal(err)
		}
		defer d.Discard()
		if _, err := n.store.Append(ctx, inbox, []mailstore.Incoming{{Draft: d}}); err != nil {
			t.Fatal(err)
		}
		await(source, l, true)
	})
	serve(func(n *Server, source mailstore.GroupSource, l *mailstore.Lease) {
		if !has(source, l, true) {
			t.Error("the change is lost after a restart")
		}
		events, _, err := source.ReadFeed(t.Context(), l.Cursor, 100)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range events {
			out, err := webhook.NewNames(n.store).Event(t.Context(), e)
			if err != nil || out.Mailbox != mailbox.Inbox {
				t.Errorf("got %+v and %v, want the name of the mailbox", out, err)
			}
		}
	})
}

// listedGroups is a store that only lists its groups.
type listedGroups struct {
	mailstore.Groups
	list []mailstore.Group
	err  error
}

func (g listedGroups) GroupList(context.Context) ([]mailstore.Group, error) { return g.list, g.err }

// Only a node at which nothing can read the changes on backends does not record them.
func TestMayHaveGroups(t *testing.T) {
	for _, test := range []struct {
		name      string
		configure func(*config.Config)
		stored    listedGroups
		want      bool
	}{
		{"a plain proxy", func(*config.Config) {}, listedGroups{}, false},
		{"a webhook", func(c *config.Config) { c.Webhooks = make([]config.Webhook, 1) }, listedGroups{}, true},
		{"push", func(c *config.Config) { c.Push.AppleCertificate = "push.pem" }, listedGroups{}, true},
		{"a store", func(c *config.Config) { c.Store.Kind = config.StorePostgres }, listedGroups{}, true},
		{"an earlier webhook", func(*config.Config) {}, listedGroups{list: make([]mailstore.Group, 1)}, true},
		{"an unreadable list", func(*config.Config) {}, listedGroups{err: io.ErrUnexpectedEOF}, true},
	} {
		var c config.Config
		c.Store.Kind = config.StoreNone
		test.configure(&c)
		if got := mayHaveGroups(&c, test.stored); got != test.want {
			t.Errorf("%s: got %t", test.name, got)
		}
	}
}
