package imapserver_test

import (
	"context"
	"net/netip"
	"testing"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/auth"
)

// A slowAuth checks credentials only after the test has closed the channel named may.
type slowAuth struct {
	imapserver.Authenticator
	began, may chan struct{}
}

func (a slowAuth) Authenticate(ctx context.Context, remote netip.Addr, c auth.Credentials) (auth.Login, error) {
	a.began <- struct{}{}
	<-a.may
	return a.Authenticator.Authenticate(ctx, remote, c)
}

// TestSlowLoginAmongStrangers shows that a user can log in while strangers use up all allowed
// connections, however long the check of the password takes.
func TestSlowLoginAmongStrangers(t *testing.T) {
	settings := imapserver.DefaultSettings()
	settings.MaxConnections = 3
	h := newHost(t, settings)
	slow := slowAuth{h.options.Auth, make(chan struct{}), make(chan struct{})}
	h.options.Auth = slow
	h.restart(h.store)
	addr := h.listen(imapserver.ListenerOptions{})
	user := h.greeted(addr)
	user.send("a LOGIN alice secret\r\n")
	<-slow.began
	for range 6 {
		h.greeted(addr)
	}
	close(slow.may)
	user.expect("a OK ")
	user.ok("NOOP")
	if n := h.server.Stats().Yielded; n != 4 {
		t.Errorf("%d connections were closed to make room, want 4", n)
	}
}
