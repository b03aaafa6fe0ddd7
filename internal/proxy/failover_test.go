package proxy

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend/callout"
	"github.com/starling-mail/starling/internal/frontend/clientstage"
	"github.com/starling-mail/starling/internal/lmtp/lmtpreply"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// knowPassword makes "secret" the password with which ada has lately logged in.
func (p *testProxy) knowPassword() {
	p.o.Stages = new(clientstage.Recorder)
	attempt := clientstage.Attempt{Stage: clientstage.Login, Address: client, User: "ada", Password: "secret"}
	p.o.Stages.Record(attempt, 0, clientstage.Result{User: "ada@example.org"})
}

// logInByPOP3 logs in as ada. answer gives the server's answer after its greeting.
func (p *testProxy) logInByPOP3(password string, answer func() error) {
	credentials := auth.Credentials{User: "ada", Password: password, Protocol: auth.ProtocolPOP3}
	p.PassThrough(p.t.Context(), p.auth, client, credentials, func(_ context.Context, to *passthrough.Target) error {
		to.Greeted(nil)
		return answer()
	})
}

// TestRefusedLogin: it is the user's own failure only during a verdict, and with a password that has worked.
func TestRefusedLogin(t *testing.T) {
	for _, tt := range []struct {
		password        string
		verdict, counts bool
	}{
		{"secret", true, true},
		{"guess", true, false},
		{"secret", false, false},
	} {
		for _, protocol := range []string{auth.ProtocolIMAP, auth.ProtocolPOP3} {
			server := scriptedIMAP(t, refusing("LOGIN", "NO [AUTHENTICATIONFAILED] Authentication failed."))
			p := startPool(t, "lmtp = ':1'\npop3 = ':2'", server)
			p.knowPassword()
			if tt.verdict {
				p.director.BeginRefusal("127.0.0.1:1", callout.Verdict{})
			}
			if protocol == auth.ProtocolIMAP {
				p.logIn(client, "ada", tt.password)
			} else {
				p.logInByPOP3(tt.password, func() error { return auth.ErrCredentials })
			}
			got := p.Health().Server("mail", server).OwnFailures()
			if (len(got) > 0) != tt.counts || p.callouts.Status("127.0.0.1:1").Avoid != tt.counts {
				t.Errorf("%s, %+v: got %+v", protocol, tt, got)
			}
		}
	}
}

// TestRefusedMasterLogin: the lookup has verified the password, but the server does not know the user.
func TestRefusedMasterLogin(t *testing.T) {
	for _, mode := range []string{"track", "relay"} {
		server := scriptedIMAPWith(t, "IMAP4rev1 SASL-IR AUTH=PLAIN", refusing("AUTHENTICATE", "NO [AUTHENTICATIONFAILED] Failed."))
		keys := fmt.Sprintf("servers = ['%s']\ntls = 'none'\nlmtp = ':1'\nkeep_separator = true\nmode = '%s'", server, mode)
		p := start(t, withMaster+keys, passwdFile(t, "ada:{PLAIN}secret | \n"))
		p.usePool(director.Pool{Name: "mail", Servers: []string{server}})
		p.knowPassword()
		p.director.BeginRefusal("127.0.0.1:1", callout.Verdict{})
		_, err := p.logIn(client, "ada", "secret")
		if got := p.Health().Server("mail", server).OwnFailures(); len(got) != 1 || !isUnavailable(err) {
			t.Errorf("%s: got %v, and the failures %+v", mode, err, got)
		}
	}
}

// withQuietPool runs a test in fake time, with a pool of one server that is never contacted.
func withQuietPool(t *testing.T, test func(*testing.T, *testProxy, *health.Server)) {
	synctest.Test(t, func(t *testing.T) {
		const server = "127.0.0.1:3"
		p := start(t, "servers = ['"+server+"']\ntls = 'none'\nlmtp = ':1'\npop3 = ':2'", nil)
		p.usePool(director.Pool{Name: "mail", Servers: []string{server}})
		test(t, p, p.Health().Server("mail", server))
	})
}

// TestLateLogin: backends delay guessers, so only a password that has worked counts.
func TestLateLogin(t *testing.T) {
	for password, want := range map[string]int{"secret": 1, "guess": 0} {
		withQuietPool(t, func(t *testing.T, p *testProxy, server *health.Server) {
			p.knowPassword()
			var during []health.OwnFailure
			p.logInByPOP3(password, func() error {
				time.Sleep(health.LateAfter)
				during = server.OwnFailures()
				return auth.ErrCredentials
			})
			if after := server.OwnFailures(); len(during) != want || len(after) > 0 {
				t.Errorf("%s: got %+v during the login, and %+v after it", password, during, after)
			}
		})
	}
}

// TestHangingDeliveriesHoldMailBack: a mail whose recipient was admitted goes on.
func TestHangingDeliveriesHoldMailBack(t *testing.T) {
	withQuietPool(t, func(t *testing.T, p *testProxy, _ *health.Server) {
		for i := range 4 {
			route, err := p.DeliveryRoute(t.Context(), fmt.Sprintf("user%d@example.org", i))
			must(t, err)
			defer route.Done()
			if err := route.Admit(false); errors.Is(err, lmtpreply.ErrSlowServer) != (i == 3) {
				t.Errorf("while %d deliveries hang: got %v", i, err)
			}
			must(t, route.Admit(true))
			route.Waiting()
			time.Sleep(health.LateAfter)
		}
	})
}

func TestLatenessOfDeliveries(t *testing.T) {
	for name, tt := range map[string]struct {
		accepted bool
		wait     time.Duration
		failures int
	}{
		"RCPT":              {wait: health.LateAfter, failures: 1},
		"a hanging mailbox": {accepted: true, wait: 4 * time.Minute},
	} {
		withQuietPool(t, func(t *testing.T, p *testProxy, server *health.Server) {
			route, err := p.DeliveryRoute(t.Context(), "ada@example.org")
			must(t, err)
			defer route.Done()
			if tt.accepted {
				route.Accepted()
			}
			route.Waiting()
			time.Sleep(tt.wait)
			if got := server.OwnFailures(); len(got) != tt.failures {
				t.Errorf("%s: got %+v", name, got)
			}
		})
	}
}

func TestRefusalAwaitsRunningCallout(t *testing.T) {
	withQuietPool(t, func(t *testing.T, p *testProxy, _ *health.Server) {
		route, err := p.DeliveryRoute(t.Context(), "ada@example.org")
		must(t, err)
		defer route.Done()
		p.callouts.Request(route.Address)
		p.callouts.Begin()
		unknown := &smtp.SMTPError{Code: 550}
		names := []string{"bob", "cat"}
		time.AfterFunc(time.Second, func() {
			p.callouts.End(route.Address, callout.Result{Refused: names, Missing: names, Err: unknown})
		})
		route.Result(unknown)
		if !route.DeferRefusal {
			t.Error("the mail bounces")
		}
	})
}

func TestLikelyLMTPAddress(t *testing.T) {
	const pool = "servers = ['127.0.0.2', '127.0.0.3']\n"
	for _, keys := range []string{
		"address = '127.0.0.2'\nlmtp = ':24'",
		pool + "lmtp = ':24'",
		pool + "lmtp = ':24'\nstrip_domain = true",
		pool + "lmtp = '127.0.0.4:24'",
	} {
		p := start(t, keys, nil)
		for i := range 10 {
			name := fmt.Sprintf("user%d@example.net", i)
			got := p.LikelyLMTPAddress(callout.Candidate{Name: name})
			route, err := p.DeliveryRoute(t.Context(), name)
			must(t, err)
			route.Done()
			if got != route.Address {
				t.Errorf("%q, %s: got %q, want %q", keys, name, got, route.Address)
			}
		}
	}
}

// TestMailBehindHangingDelivery: it is held back while its user fails over, and then gets the other server.
func TestMailBehindHangingDelivery(t *testing.T) {
	t.Run("a late reply", func(t *testing.T) { testMailInFailover(t, health.IMAP, health.Late) })
	t.Run("an error of POP3", func(t *testing.T) { testMailInFailover(t, health.POP3, health.Failed) })
}

func testMailInFailover(t *testing.T, service health.Service, outcome health.Outcome) {
	synctest.Test(t, func(t *testing.T) {
		const ada = "ada@example.org"
		users := passwdFile(t, "ada: | nopassword\nalias: | nopassword destuser="+ada+"\n")
		p := start(t, "servers = ['127.0.0.2:1', '127.0.0.3:1']\ntls = 'none'\nlmtp = ':1'", users)
		p.usePool(director.Pool{Name: "mail", Servers: p.o.Config().Upstreams[0].Servers})
		hanging, err := p.DeliveryRoute(t.Context(), ada)
		must(t, err)
		hanging.Began()
		server := p.Health().Server("mail", hanging.Address)
		for range 2 {
			server.HandshakeFailed(service, health.Result{Outcome: health.Failed})
		}
		server.Performed(service, health.Operation(service), ada, outcome)
		time.Sleep(time.Second)

		for _, name := range []string{ada, "alias@example.org"} {
			_, err = p.DeliveryRoute(t.Context(), name)
			if !errors.Is(err, lmtpreply.ErrDeferred) || !errors.Is(err, lmtpreply.ErrSlowServer) || !isUnavailable(err) {
				t.Errorf("%s during the failover: got %v", name, err)
			}
		}
		hanging.Done()
		next, err := p.DeliveryRoute(t.Context(), ada)
		must(t, err)
		defer next.Done()
		if next.Address == hanging.Address {
			t.Error("the mail goes to the same server")
		}
	})
}
