package imapserver_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// A lastingCredential is never revoked.
type lastingCredential struct{}

func (lastingCredential) Hold(mailbox.CredentialHolder)    {}
func (lastingCredential) Release(mailbox.CredentialHolder) {}
func (lastingCredential) Check(context.Context)            {}

// TestBridgedLoginEnds: connections to a backend end with their app password in the store.
func TestBridgedLoginEnds(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	for _, name := range []string{"phone", "tablet", "laptop", "scanner"} {
		h.change(mailbox.UserChange{AddAppPassword: &mailbox.AppPassword{Name: name, Hash: name}})
	}
	login, onUpstream := h.shaped(), mailbox.NewAccountID()
	bridged := func(hash string, during func()) *client {
		return login(func(l *auth.Login) {
			l.Account, l.OnBackend, l.Credential = onUpstream, true, lastingCredential{}
			l.Method, l.Hash = auth.ByAppPassword, hash
			during()
		})
	}
	phone, tablet, laptop := bridged("phone", func() {}), bridged("tablet", func() {}), bridged("laptop", func() {})
	h.change(mailbox.UserChange{RemoveAppPassword: new("phone")})
	phone.ended("* BYE [EXPIRED] ")

	scanner := bridged("scanner", func() { h.change(mailbox.UserChange{RemoveAppPassword: new("scanner")}) })
	scanner.ended("* BYE [EXPIRED] ")

	// The event is lost.
	if err := h.store.UpdateUser(t.Context(), named.Account(t.Context(), h.store, "alice"), mailbox.UserChange{RemoveAppPassword: new("tablet")}); err != nil {
		t.Fatal(err)
	}
	h.server.CompareUsers()
	tablet.ended("* BYE [EXPIRED] ")
	laptop.ok("NOOP")
	h.change(mailbox.UserChange{Disabled: new(true)})
	laptop.ended("* BYE [CONTACTADMIN] ")
}

// TestReadOnlyClient: its SELECT, FETCH, STORE and CLOSE leave no trace.
func TestReadOnlyClient(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(2, 100)
	login := h.shaped()
	writer := login(func(*auth.Login) {})
	reader := login(func(l *auth.Login) {
		l.AppPassword = &mailbox.AppPassword{Protocols: []string{auth.ProtocolIMAPRead}}
	})
	writer.ok("APPEND INBOX (\\Deleted) {8+}\r\nA: b\r\n\r\n")
	const status = "STATUS INBOX (MESSAGES RECENT UNSEEN)"
	before := writer.ok(status)
	for _, command := range []string{"SELECT INBOX", "FETCH 1 BODY[]", `STORE 2 +FLAGS (\Seen)`, "CLOSE"} {
		reader.ok(command)
	}
	if _, tagged := reader.do("CREATE Work"); !strings.Contains(tagged, "NO [NOPERM]") {
		t.Errorf("CREATE: %s", tagged)
	}
	if after := writer.ok(status); !slices.Equal(after, before) {
		t.Errorf("got %q, want %q", after, before)
	}
}
