package proxy

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/proxy/director"
)

// visit logs in and out, and waits until the node has closed its connections to the server.
func (s *poolSite) visit(user string) {
	s.client(user, "LOGOUT")
	for len(s.director.Held()) > 0 {
		synctest.Sleep(time.Second)
	}
}

// TestOnlySuccessesKeepUserOnSubstitute: ada uses serverB while her own server is drained.
func TestOnlySuccessesKeepUserOnSubstitute(t *testing.T) {
	deliver := func(result error) func(*poolSite) {
		return func(s *poolSite) {
			route, err := s.proxy.DeliveryRoute(s.Context(), ada)
			must(s.T, err)
			route.Began()
			route.Accepted()
			route.Result(result)
			route.Done()
		}
	}
	for name, tt := range map[string]struct {
		visit func(*poolSite)
		want  string
	}{
		"IMAP":             {func(s *poolSite) { s.visit(ada) }, serverB},
		"a delivery":       {deliver(nil), serverB},
		"a full mailbox":   {deliver(&smtp.SMTPError{Code: 552, EnhancedCode: smtp.EnhancedCode{5, 2, 2}}), serverA},
		"a broken session": {deliver(errors.New("closed")), serverA},
		"a wrong password": {func(s *poolSite) {
			s.proxy.Verify(s.Context(), client, ada, auth.Credentials{User: ada, Password: "wrong"})
		}, serverA},
	} {
		t.Run(name, func(t *testing.T) {
			onPool(t, "lmtp = ':24'", func(s *poolSite) {
				s.drain(serverA)
				tt.visit(s)
				s.up(serverA)
				synctest.Sleep(director.UserExpiry - 2*time.Second)
				s.client(ada, "SELECT INBOX")
				s.expectOn(ada, tt.want)
			})
		})
	}
}

// TestBrokenSubstituteLocksNobodyOut: the same login goes on at the user's own server.
func TestBrokenSubstituteLocksNobodyOut(t *testing.T) {
	for _, keys := range []string{"", "keep_together = 'domain'"} {
		onPool(t, keys, func(s *poolSite) {
			s.drain(serverA)
			s.visit(ada)
			s.up(serverA)
			s.refuse(serverB, "", "[UNAVAILABLE] Internal error occurred.")
			s.client(ada, "SELECT INBOX")
			s.expectOn(ada, serverA)
		})
	}
}

// TestSubstituteRefusesPassword: only one that has worked before is tried at the user's own server too.
func TestSubstituteRefusesPassword(t *testing.T) {
	for password, want := range map[string]string{"secret": serverA, "secret guess": ""} {
		onPool(t, "", func(s *poolSite) {
			s.drain(serverA)
			s.visit(ada)
			s.up(serverA)
			(&testProxy{Proxy: s.proxy}).knowPassword()
			s.refuse(serverB, "LOGIN", "[AUTHENTICATIONFAILED] Authentication failed.")
			s.proxy.Verify(s.Context(), client, ada, auth.Credentials{User: "ada", Password: password})
			s.expectOn(ada, want)
		})
	}
}

// TestSubstituteRefusesRecipient: the mail is deferred, and its next attempt gets the user's own server.
func TestSubstituteRefusesRecipient(t *testing.T) {
	onPool(t, "lmtp = ':24'", func(s *poolSite) {
		s.drain(serverA)
		s.visit(ada)
		s.up(serverA)
		for _, want := range []string{"b:24", "a:24"} {
			route, err := s.proxy.DeliveryRoute(s.Context(), ada)
			must(t, err)
			route.Result(&smtp.SMTPError{Code: 550, EnhancedCode: smtp.EnhancedCode{5, 1, 1}})
			route.Done()
			if route.Address != want || route.DeferRefusal != (want == "b:24") {
				t.Errorf("the mail goes to %s, want %s; deferred: %t", route.Address, want, route.DeferRefusal)
			}
		}
	})
}
