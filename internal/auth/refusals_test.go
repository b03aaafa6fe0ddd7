package auth

import (
	"bytes"
	"testing"

	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// TestRefusals: repeated failures are counted, and the latest comes first.
func TestRefusals(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	fail := func(user, password string) {
		t.Helper()
		if _, err := s.tryPassword(t.Context(), testRemote, user, password); err == nil {
			t.Errorf("%s is logged in", user)
		}
	}
	fail("al", "wrong")
	fail("nobody", "wrong")
	fail("al", "wrong too")
	if err := s.store.UpdateUser(t.Context(), named.Account(t.Context(), s.store, "alice@example.org"), mailbox.UserChange{Disabled: new(true)}); err != nil {
		t.Fatal(err)
	}
	s.ForgetAll()
	fail("al", "secret")
	var got []Refusal
	for _, r := range s.Refusals() {
		if r.Last.IsZero() || r.Address != testRemote {
			t.Errorf("%+v", r)
		}
		got = append(got, Refusal{User: r.User, Reason: r.Reason, Count: r.Count})
	}
	want := []Refusal{{User: "al", Reason: "disabled", Count: 1}, {User: "al", Reason: "wrong-password", Count: 2}, {User: "nobody", Reason: "unknown-user", Count: 1}}
	if len(got) != len(want) || got[0] != want[0] || got[1] != want[1] || got[2] != want[2] {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// A user who may not act for another one must not appear as the victim of an outage.
func TestRefusedIdentityIsNoOutage(t *testing.T) {
	a, upstreams, _ := newUpstreamAuth(t, new(bytes.Buffer))
	upstreams.err = errMayNotAct
	_, err := a.Authenticate(t.Context(), testRemote, Credentials{User: "bob@far.example", Password: "one", Identity: "carol@far.example"})
	if list := a.Refusals(); err == nil || len(list) != 1 || list[0].Reason != "not-authorized" {
		t.Errorf("%v, %+v", err, list)
	}
}

func TestEachProtocolHasItsRefusal(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.Throttle.Disabled = true })
	for _, protocol := range []string{ProtocolPOP3, ProtocolIMAP, ProtocolPOP3} {
		_, _ = s.Authenticate(t.Context(), testRemote, Credentials{User: "al", Password: "wrong", Protocol: protocol})
	}
	got := s.Refusals()
	if len(got) != 2 || got[0].Protocol != ProtocolPOP3 || got[0].Count != 2 || got[1].Protocol != ProtocolIMAP {
		t.Errorf("got %+v", got)
	}
}
