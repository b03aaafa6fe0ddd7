package main

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/fakes"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// TestImportChecksIdentity: an import refuses only a login that is known to open the wrong account.
func TestImportChecksIdentity(t *testing.T) {
	for name, c := range map[string]struct {
		user            string
		heedsIdentity   bool
		refusal, warned string
	}{
		"a server with master users":   {user: "ada", heedsIdentity: true},
		"a server like Courier":        {user: "ada", refusal: "opens the account of mover itself"},
		"the master user's own import": {user: "mover"},
		"perhaps its other name":       {user: "mover@example.org", warned: "cannot prove"},
	} {
		t.Run(name, func(t *testing.T) {
			dialer, err := new(importTLS).dialer("--from", "imap://"+serveOldServer(t, c.heedsIdentity))
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			r := &importRun{
				importFrom: &importFrom{master: upstream.Master{User: "mover", Password: "secret"}},
				server:     &imapimport.Server{Dialer: dialer},
				show:       &importProgress{stderr: &out},
			}
			r.identity.folder = t.TempDir()
			err = r.checkIdentity(t.Context(), imapimport.User{Here: c.user, There: c.user})
			if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("got %v, want the refusal %q", err, c.refusal)
			}
			if (out.Len() == 0) != (c.warned == "") || !strings.Contains(out.String(), c.warned) {
				t.Errorf("got %q, want the warning %q", out.String(), c.warned)
			}
		})
	}
}

// serveOldServer returns the address of a server with the accounts of mover and of one other user.
func serveOldServer(t *testing.T, heedsIdentity bool) string {
	bus := eventbus.New(eventbus.Options{Log: zerolog.Nop()})
	store := memory.New(memory.Options{}).Open(memory.Node{Publish: bus.Publish})
	for _, name := range []string{"mover", "ada"} {
		if _, err := store.AddUser(t.Context(), mailbox.User{Name: name}, nil); err != nil {
			t.Fatal(err)
		}
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	verify := func(ctx context.Context, _ netip.Addr, c auth.Credentials) (auth.Login, error) {
		if heedsIdentity && c.Identity != "" {
			return fakes.LoginOf(store.User(ctx, c.Identity))
		}
		return fakes.LoginOf(store.User(ctx, "mover"))
	}
	upstreamtest.Serve(t, ln, upstreamtest.Server{Store: store, Bus: bus, Verify: verify, SASL: auth.Mechanisms()})
	return ln.Addr().String()
}
