package imapclient_test

import (
	"errors"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestGreetingText checks the connection's properties before any command.
func TestGreetingText(t *testing.T) {
	c := dial(t, "IDLE")
	if c.Greeting() != "ready" || c.TLS() != nil {
		t.Errorf("greeting %q, TLS %v", c.Greeting(), c.TLS())
	}
	c = login(t, starling(t))
	if s := c.TLS(); s == nil || len(s.PeerCertificates) == 0 || c.Remote() == nil {
		t.Errorf("TLS %v, remote %v", s, c.Remote())
	}
}

// TestLoginDisabled checks that no password is sent to a server with LOGINDISABLED.
func TestLoginDisabled(t *testing.T) {
	c := dial(t, "LOGINDISABLED")
	if err := c.Login(t.Context(), imapclient.Password("ada", "secret")); !errors.Is(err, imapclient.ErrLoginDisabled) {
		t.Error(err)
	}
	usable(t, c)
}
