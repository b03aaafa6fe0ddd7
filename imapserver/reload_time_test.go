package imapserver_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestNewTimesApplyInIdle: a client in IDLE sends nothing that would make the server read its settings.
func TestNewTimesApplyInIdle(t *testing.T) {
	type times struct{ keepAlive, autologout time.Duration }
	const keepAlive, bye = "* OK Still here\r\n", "* BYE idle too long\r\n"
	for _, test := range []struct {
		before, after times
		want          string // in the next two minutes
	}{
		{times{0, time.Hour}, times{time.Minute, time.Hour}, keepAlive + keepAlive},
		{times{10 * time.Minute, time.Hour}, times{time.Minute, time.Hour}, keepAlive + keepAlive},
		{times{time.Minute, time.Hour}, times{10 * time.Minute, time.Hour}, ""},
		{times{time.Minute, time.Hour}, times{0, time.Hour}, ""},
		{times{0, time.Hour}, times{0, time.Minute}, bye},
		{times{0, time.Minute}, times{0, time.Hour}, ""},
	} {
		for _, relayed := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				h, client := idlingClient(t, relayed)
				for _, next := range []times{test.before, test.after} {
					settings := imapserver.DefaultSettings()
					settings.KeepAlive = next.keepAlive
					settings.Autologout = next.autologout
					h.server.SetSettings(settings)
					synctest.Wait()
				}
				synctest.Sleep(2 * time.Minute)
				_, got, _ := strings.Cut(client.Received(), "+ idling\r\n")
				if got != test.want {
					t.Errorf("from %v to %v, relayed: %t: got %q, want %q", test.before, test.after, relayed, got, test.want)
				}
				client.HangUp()
			})
		}
	}
}

// idlingClient returns a server with one client, which is in IDLE.
func idlingClient(t *testing.T, relayed bool) (*host, *imaptest.Conn) {
	var h *host
	client, backend := imaptest.NewConn(), imaptest.NewConn()
	if relayed {
		relay := newRelayHost(t)
		relay.expectLogin(backend, backend.Close, "IMAP4rev1 IDLE")
		h = relay.host
	} else {
		h = newHost(t, imapserver.DefaultSettings())
	}
	t.Cleanup(backend.HangUp)
	ln := imaptest.NewListener()
	h.serve(ln, imapserver.ListenerOptions{})
	ln.Offer(client)
	client.Send("l LOGIN alice secret\r\n")
	synctest.Wait()
	client.Send("i IDLE\r\n")
	synctest.Wait()
	backend.Send("+ idling\r\n")
	synctest.Wait()
	return h, client
}
