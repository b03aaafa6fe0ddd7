//go:build unix

package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

const commonKeys = `
server.data_dir = "."
server.hostname = "test.example"
server.log_level = "error"
auth = { default_domain = "example.org", argon2_memory = "8KiB", argon2_time = 1 }
tls.certificates = []
imap.plaintext_auth = "always"
listen = [{ address = "127.0.0.1:0", protocol = "imap" }, { address = "127.0.0.1:0", protocol = "lmtp" }]
`

const storeKeys = "store.reserve = '1MiB'\n"

func configure(t *testing.T, keys string) (file string) {
	dir, err := os.MkdirTemp("", "imapd") // the path of t.TempDir would be too long for a socket
	e2e.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return e2e.WriteFile(t, dir, "config.toml", commonKeys+keys)
}

type testNode struct {
	*Node
	imap, lmtp string
	stop       func()
}

func run(t *testing.T, keys string) testNode {
	file := configure(t, keys)
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	started, ended := make(chan testNode), make(chan error)
	go func() {
		ended <- Run(ctx, file, func(n *Node) error {
			addresses := n.server.Addresses()
			started <- testNode{Node: n, imap: addresses[config.ProtocolIMAP], lmtp: addresses[config.ProtocolLMTP]}
			return nil
		})
	}()
	var n testNode
	select {
	case n = <-started:
	case err := <-ended:
		t.Fatal(err)
	}
	n.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(n.stop)
	return n
}

// runStore runs a node with the users ada and bob.
func runStore(t *testing.T) testNode { return runStoreWith(t, "") }

func runStoreWith(t *testing.T, keys string) testNode {
	n := run(t, storeKeys+keys)
	for _, user := range []string{"ada", "bob"} {
		_, err := n.server.Admin().Do(t.Context(), admin.NewUser{Name: user, Password: e2e.Password})
		e2e.Must(t, err)
	}
	return n
}

func runProxy(t *testing.T) testNode { return run(t, `store.kind = "none"`+backendKeys(runStore(t))) }

func backendKeys(backend testNode) string {
	const keys = `
upstream = [{ name = "mail", address = %q, lmtp = ":%s", tls = "none", users = ["*"] }]`
	return fmt.Sprintf(keys, backend.imap, e2e.Port(backend.lmtp))
}

// expect registers a listener. The result waits for its events, each as "user mailbox".
func (n testNode) expect(t *testing.T, l *eventbus.Listener, user, box string, want ...string) (check func()) {
	var mu sync.Mutex
	var got []string
	l.Handle = func(events []mailbox.Event) error {
		mu.Lock()
		defer mu.Unlock()
		for _, e := range events {
			user, box, err := n.Names(context.Background(), e)
			if err != nil {
				return err
			}
			beganToFollow := e.Change != nil && e.Change.Truncated && e.Name != ""
			if !beganToFollow {
				got = append(got, user+" "+box)
			}
		}
		return nil
	}
	_, err := n.Listen(t.Context(), l, user, box)
	e2e.Must(t, err)
	sorted := func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Sorted(slices.Values(got))
	}
	return func() {
		testwait.Until(t, fmt.Sprint("the events ", want), func() bool { return len(sorted()) >= len(want) })
		if got := sorted(); !slices.Equal(got, want) {
			t.Errorf("scope %d, delivery %d: got %q, want %q", l.Scope, l.Delivery, got, want)
		}
	}
}

func TestScopes(t *testing.T) {
	const inbox, work = "ada@example.org INBOX", "ada@example.org Work"
	for name, test := range map[string]struct {
		run              func(*testing.T) testNode
		mailbox, account []string
		other            string
	}{
		"store": {runStore, []string{inbox, inbox}, []string{inbox, inbox, work}, "bob@example.org INBOX"},
		"proxy": {runProxy, []string{inbox}, []string{"ada@example.org ", inbox, work}, "bob@example.org "},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := test.run(t)
			all := append(slices.Clone(test.account), test.other)
			var checks []func()
			for _, delivery := range []eventbus.Delivery{eventbus.Sync, eventbus.Async} {
				of := func(s eventbus.Scope) *eventbus.Listener { return &eventbus.Listener{Scope: s, Delivery: delivery} }
				checks = append(checks,
					n.expect(t, of(eventbus.Cluster), "", "", all...),
					n.expect(t, of(eventbus.Local), "", "", all...),
					n.expect(t, of(eventbus.AllAccounts), "", "", work),
					n.expect(t, of(eventbus.Account), "Ada", "", test.account...),
					n.expect(t, of(eventbus.Mailbox), "ada", "inbox", test.mailbox...),
				)
			}
			e2e.DeliverAt(t, n.lmtp, "bob@example.org", e2e.Mail("one"))
			e2e.DeliverAt(t, n.lmtp, "ada+shop@example.org", e2e.Mail("two"))
			c := e2e.LoginAt(t, n.imap, e2e.User)
			e2e.Must(t, c.Create("Work", nil).Wait())
			e2e.Select(t, c, "INBOX")
			e2e.AddFlag(t, c, 1, imap.FlagSeen)
			e2e.Must(t, c.Logout().Wait())
			for _, check := range checks {
				check()
			}
		})
	}
}

func TestHangingListenerDelaysNoDelivery(t *testing.T) {
	t.Parallel()
	n := runProxy(t)
	sizes := make(chan int64)
	hanging := &eventbus.Listener{Scope: eventbus.Cluster, Delivery: eventbus.Sync}
	hanging.Handle = func(events []mailbox.Event) error {
		sizes <- events[0].Delivery.Size
		return nil
	}
	_, err := n.Listen(t.Context(), hanging, "", "")
	e2e.Must(t, err)
	mta, err := e2e.DialLMTP(n.lmtp)
	e2e.Must(t, err)
	defer mta.Close()
	mails := []string{e2e.Mail("one"), e2e.Mail("another")}
	for _, text := range mails {
		e2e.Must(t, mta.Deliver(text))
	}
	for _, text := range mails {
		if got := <-sizes; got != int64(len(text)) {
			t.Errorf("got a delivery of %d bytes, want %d", got, len(text))
		}
	}
}

func TestListenRefuses(t *testing.T) {
	t.Parallel()
	n := runStore(t)
	for _, test := range []struct {
		scope     eventbus.Scope
		user, box string
	}{
		{0, "", ""},
		{eventbus.Cluster, "ada", ""},
		{eventbus.Account, "", ""},
		{eventbus.Account, "nobody", ""},
		{eventbus.Account, "ada", "INBOX"},
		{eventbus.Mailbox, "ada", ""},
		{eventbus.Mailbox, "ada", "Nowhere"},
	} {
		l := &eventbus.Listener{Scope: test.scope, Handle: func([]mailbox.Event) error { return nil }}
		if _, err := n.Listen(t.Context(), l, test.user, test.box); err == nil {
			t.Errorf("%+v is accepted", test)
		}
	}
}

// TestErrorStopsTheNode: the second run needs the store that the first has opened.
func TestErrorStopsTheNode(t *testing.T) {
	t.Parallel()
	file, refusal := configure(t, storeKeys), errors.New("no")
	for range 2 {
		err := Run(t.Context(), file, func(*Node) error { return refusal })
		if !errors.Is(err, refusal) {
			t.Errorf("got %v, want the program's error", err)
		}
	}
}
