package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/textproto"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-smtp"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

func TestOutcomes(t *testing.T) {
	no := func(command string, code imap.ResponseCode, text string) error {
		return &imapclient.StatusError{Command: command, Type: imap.StatusResponseTypeNo, Code: code, Text: text}
	}
	dial := func(err error) error {
		return &imapclient.NetworkError{Op: "dial", Err: &net.OpError{Op: "dial", Err: err}}
	}
	read := func(err error) error { return &imapclient.NetworkError{Op: "read", Err: err} }
	lmtp := func(code int, enhanced smtp.EnhancedCode, text string) error {
		return &smtp.SMTPError{Code: code, EnhancedCode: enhanced, Message: text}
	}
	const perUser = "Maximum number of connections from user+IP exceeded (mail_max_userip_connections=10)"
	for i, test := range []struct {
		judge func(error) health.Result
		err   error
		want  health.Outcome
	}{
		{connectionResult, nil, health.OK},
		{connectionResult, dial(syscall.ECONNREFUSED), health.Refused},
		{connectionResult, dial(os.ErrDeadlineExceeded), health.Timeout},
		{connectionResult, dial(syscall.EMFILE), health.Neutral},
		{connectionResult, read(context.Canceled), health.Neutral},
		{connectionResult, read(context.DeadlineExceeded), health.Busy},
		{connectionResult, read(io.ErrUnexpectedEOF), health.Busy},
		{connectionResult, &imapclient.ByeError{Text: "Server shutting down"}, health.Unexplained},
		{connectionResult, &imapclient.ByeError{Text: "Too many connections"}, health.Busy},
		{connectionResult, &imapclient.ByeError{Text: "Disconnected: Auth process broken"}, health.Failed},
		{connectionResult, &textproto.Error{Code: 421}, health.Busy},
		{connectionResult, &textproto.Error{Code: 554}, health.Unusable},
		{connectionResult, passthrough.ErrTurnedAway, health.Unexplained},
		{connectionResult, &imapclient.NetworkError{Op: "TLS", Err: errors.New("bad certificate")}, health.Unusable},

		{imapLoginResult, nil, health.OK},
		{imapLoginResult, no("LOGIN", "AUTHENTICATIONFAILED", "Authentication failed."), health.Neutral},
		{imapLoginResult, no("LOGIN", "UNAVAILABLE", "Temporary authentication failure."), health.Failed},
		{imapLoginResult, no("LOGIN", "UNAVAILABLE", "Internal error occurred. Refer to server log"), health.Unexplained},
		{imapLoginResult, no("LOGIN", "", "Login failed: generic failure"), health.Failed},
		{imapLoginResult, no("LOGIN", "UNAVAILABLE", perUser), health.Neutral},
		{imapLoginResult, no("LOGIN", "CONTACTADMIN", "Account temporarily disabled"), health.Neutral},
		{imapLoginResult, &imapclient.ByeError{Text: "Internal error occurred"}, health.Unexplained},
		{imapLoginResult, &imapclient.ByeError{Text: "Connection queue full"}, health.Unexplained},
		{imapLoginResult, &imapclient.ByeError{Text: "Account is locked"}, health.Neutral},
		{imapLoginResult, no("LOGIN", "", "Zugriff verweigert"), health.Neutral},
		{imapLoginResult, read(os.ErrDeadlineExceeded), health.Busy},
		{imapLoginResult, read(imapclient.ErrClosed), health.Neutral},

		{commandResult, nil, health.OK},
		{commandResult, no("SELECT", "SERVERBUG", "Internal error occurred."), health.Failed},
		{commandResult, no("SELECT", "NONEXISTENT", "Mailbox doesn't exist: internal error"), health.Neutral},
		{commandResult, no("APPEND", "OVERQUOTA", "Quota exceeded"), health.Neutral},
		{commandResult, no("UID FETCH", "UNAVAILABLE", "Request is throttled"), health.Neutral},
		{commandResult, read(os.ErrDeadlineExceeded), health.Failed},
		{commandResult, read(context.DeadlineExceeded), health.Neutral},
		{commandResult, &imapclient.ByeError{Text: "Kicked"}, health.Neutral},

		{deliveryResult, nil, health.OK},
		{deliveryResult, lmtp(451, smtp.EnhancedCode{4, 3, 0}, "Temporary internal error"), health.Failed},
		{deliveryResult, lmtp(452, smtp.EnhancedCode{4, 3, 1}, "No space left"), health.Failed},
		{deliveryResult, lmtp(451, smtp.EnhancedCode{4, 2, 2}, "Quota exceeded"), health.Neutral},
		{deliveryResult, lmtp(451, smtp.EnhancedCode{4, 7, 1}, "Try later"), health.Neutral},
		{deliveryResult, lmtp(451, smtp.EnhancedCode{4, 3, 0}, "Too many concurrent deliveries for user"), health.Neutral},
		{deliveryResult, lmtp(550, smtp.EnhancedCode{5, 1, 1}, "User doesn't exist"), health.Declined},
		{deliveryResult, lmtp(451, smtp.EnhancedCode{4, 2, 0}, "Internal error occurred"), health.Failed},
		{deliveryResult, lmtp(552, smtp.EnhancedCode{5, 3, 4}, "Too big"), health.Neutral},
		{deliveryResult, lmtp(450, smtp.EnhancedCode{}, "Nicht jetzt"), health.Failed},
		{deliveryResult, io.EOF, health.Failed},
		{recipientResult, lmtp(550, smtp.EnhancedCode{5, 1, 1}, "User doesn't exist"), health.Declined},
		{recipientResult, lmtp(451, smtp.EnhancedCode{4, 3, 0}, "Temporary internal error"), health.Failed},

		{passthroughLoginResult, nil, health.OK},
		{passthroughLoginResult, auth.ErrCredentials, health.Neutral},
		{passthroughLoginResult, context.DeadlineExceeded, health.Busy},
	} {
		if got := test.judge(test.err).Outcome; got != test.want {
			t.Errorf("row %d, %v: outcome %d, want %d", i, test.err, got, test.want)
		}
	}
}

// scriptedIMAP starts a server that answers commands with OK, unless refuse returns another answer.
func scriptedIMAP(t *testing.T, refuse func(line string) string) (address string) {
	return scriptedIMAPWith(t, "IMAP4rev1", refuse)
}

// scriptedIMAPWith is scriptedIMAP with these capabilities before the login.
func scriptedIMAPWith(t *testing.T, capabilities string, refuse func(line string) string) (address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var serving sync.WaitGroup
	t.Cleanup(func() {
		ln.Close()
		serving.Wait()
	})
	talk := func(c net.Conn) {
		defer c.Close()
		defer context.AfterFunc(t.Context(), func() { c.Close() })()
		io.WriteString(c, "* OK [CAPABILITY "+capabilities+"] ready\r\n")
		lines := bufio.NewScanner(c)
		for lines.Scan() {
			tag, command, _ := strings.Cut(lines.Text(), " ")
			answer := refuse(command)
			if answer == "" {
				answer = "OK [CAPABILITY IMAP4rev1] done"
			}
			fmt.Fprintf(c, "%s %s\r\n", tag, answer)
		}
	}
	serving.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			serving.Go(func() { talk(c) })
		}
	})
	return ln.Addr().String()
}

func refusing(prefix, answer string) func(string) string {
	return func(command string) string {
		if strings.HasPrefix(command, prefix) {
			return answer
		}
		return ""
	}
}

// startPool returns a testProxy whose director follows the health of the servers.
func startPool(t *testing.T, keys string, servers ...string) *testProxy {
	p := start(t, fmt.Sprintf("servers = ['%s']\ntls = 'none'\n%s", strings.Join(servers, "', '"), keys), nil)
	u := &p.o.Config().Upstreams[0]
	p.usePool(director.Pool{Name: u.Name, Servers: servers, Probe: p.Probe(u)})
	return p
}

// usePool replaces the director by one that follows the health of a pool's servers.
func (p *testProxy) usePool(pool director.Pool) {
	decisions, err := director.OpenDecisions(filepath.Join(p.t.TempDir(), "servers.json"))
	must(p.t, err)
	d, err := director.New(director.Options{Decisions: decisions, Health: p.Health(),
		Lease: time.Minute, Rate: 100, Pools: []director.Pool{pool}})
	must(p.t, err)
	p.t.Cleanup(d.Close)
	p.director = d
	p.callouts.SetStore(d)
}

// states describes the problems of a server, such as "imap failing".
func (p *testProxy) states(address string) string {
	var list []string
	for _, status := range p.Health().Server("mail", address).Statuses(true) {
		list = append(list, fmt.Sprint(status.Service, " ", status.State))
	}
	return strings.Join(list, ", ")
}

// TestLoginsGoToTheWorkingServer: no client notices that a server fails every login.
func TestLoginsGoToTheWorkingServer(t *testing.T) {
	working := scriptedIMAP(t, refusing("X", ""))
	broken := scriptedIMAP(t, refusing("LOGIN", "NO [UNAVAILABLE] Temporary authentication failure."))
	p := startPool(t, "", working, broken)
	for i := 0; p.states(broken) != "imap failing"; i++ {
		if i == 100 {
			t.Fatalf("the broken server is %q", p.states(broken))
		}
		_, err := p.logIn(client, fmt.Sprint("user", i), "secret")
		must(t, err)
	}
	if got := p.states(working); got != "" {
		t.Errorf("the working server is %q", got)
	}
}

// TestNamesOfOneAccountCountOnce: a broken account takes no server out, however it is spelt.
func TestNamesOfOneAccountCountOnce(t *testing.T) {
	server := scriptedIMAP(t, refusing("LOGIN", "NO [UNAVAILABLE] Temporary authentication failure."))
	p := startPool(t, "strip_domain = true", server)
	for _, name := range []string{"ada", "ADA", "Ada@example.net", "ada*admin", "ada*root"} {
		if _, err := p.logIn(client, name, "secret"); err == nil {
			t.Fatal(name, "has logged in")
		}
	}
	if got := p.states(server); got != "" {
		t.Errorf("the server is %q", got)
	}
}

// TestCommandsAreObserved: commands without storage do not hide that all others fail, also outside of
// a pool.
func TestCommandsAreObserved(t *testing.T) {
	server := scriptedIMAP(t, refusing("STATUS", "NO [SERVERBUG] Internal error occurred."))
	p := start(t, fmt.Sprintf("address = '%s'\ntls = 'none'", server), nil)
	o, err := p.StoreOptions(p.o.Config())
	must(t, err)
	for _, a := range []imapclient.Auth{imapclient.Password("ada", "x"), imapclient.Password("bob", "x"), imapclient.Password("cat", "x")} {
		c, err := o.Servers[0].Dialer.Dial(t.Context())
		must(t, err)
		must(t, c.Login(t.Context(), a))
		c.Do(t.Context(), &imapclient.Status{Mailbox: "INBOX"}, &imapclient.Noop{})
		c.Close()
	}
	if got := p.states(server); got != "imap commands failing" {
		t.Errorf("the server is %q", got)
	}
	if p.Health().Server("mail", server).LastHeard().IsZero() {
		t.Error("answers are no sign of life")
	}
}

// TestByeAfterLogin: it is a failure only before the first answer, since administrators kick users.
func TestByeAfterLogin(t *testing.T) {
	for answered, want := range map[bool]string{false: "imap commands failing", true: ""} {
		p := start(t, "address = '127.0.0.1:1'\ntls = 'none'", nil)
		observe := p.observeIMAP(&p.o.Config().Upstreams[0])
		for _, user := range []string{"ada", "bob", "cat"} {
			o := observe("127.0.0.1:1")
			o.LoggedIn(user, "", nil)
			if answered {
				o.Completed("ENABLE", nil)
			}
			o.Completed("NAMESPACE", &imapclient.ByeError{Text: "Internal error occurred. Refer to server log for more information."})
			o.Closed()
		}
		if got := p.states("127.0.0.1:1"); got != want {
			t.Errorf("after an answer (%v): the server is %q, want %q", answered, got, want)
		}
	}
}

// TestHangingListIsObserved: its clients wait for ten minutes, so no new login would reveal the server.
func TestHangingListIsObserved(t *testing.T) {
	for cause, want := range map[error]string{os.ErrDeadlineExceeded: "imap commands failing", io.ErrUnexpectedEOF: ""} {
		p := start(t, "address = '127.0.0.1:1'\ntls = 'none'", nil)
		observe := p.observeIMAP(&p.o.Config().Upstreams[0])
		for _, user := range []string{"ada", "bob", "cat"} {
			o := observe("127.0.0.1:1")
			o.LoggedIn(user, "", nil)
			o.Completed("LIST", &imapclient.NetworkError{Op: "read", Err: cause})
		}
		if got := p.states("127.0.0.1:1"); got != want {
			t.Errorf("%v: the server is %q, want %q", cause, got, want)
		}
	}
}

// TestDroppedIdleIsObserved: only TCP's keep-alive notices a firewall that drops a connection in IDLE.
func TestDroppedIdleIsObserved(t *testing.T) {
	p := start(t, "address = '127.0.0.1:1'\ntls = 'none'", nil)
	observe := p.observeIMAP(&p.o.Config().Upstreams[0])
	for _, cause := range []error{io.ErrUnexpectedEOF, syscall.ETIMEDOUT} {
		o := observe("127.0.0.1:1")
		o.LoggedIn("ada", "", nil)
		o.Closed()
		o.Completed("IDLE", &imapclient.NetworkError{Op: "read", Err: cause})
		got := p.Health().Server("mail", "127.0.0.1:1").Symptoms()
		if want := cause == syscall.ETIMEDOUT; got.StuckInIdle != want || (got.Stuck.Err != nil) != want {
			t.Errorf("%v: %+v", cause, got)
		}
	}
}

// TestDeliveriesAreObserved: a closed LMTP port is confirmed by a probe, and refusals count by account.
func TestDeliveriesAreObserved(t *testing.T) {
	server := scriptedIMAP(t, refusing("X", ""))
	p := startPool(t, "lmtp = ':1'", server)
	for _, name := range []string{"ada@example.org", "bob@example.org", "cat@example.org"} {
		route, err := p.DeliveryRoute(t.Context(), name)
		must(t, err)
		route.Result(&smtp.SMTPError{Code: 451})
		route.Done()
	}
	if got := p.states(server); got != "lmtp failing" {
		t.Errorf("after refusals: %q", got)
	}
	route, err := p.DeliveryRoute(t.Context(), "ada@example.org")
	must(t, err)
	defer route.Done()
	_, _, err = route.Dial(t.Context())
	route.Greeted(err)
	route.Failed()
	if got := p.states(server); got != "lmtp unreachable" {
		t.Errorf("with a closed port: %q", got)
	}
}

// TestPassthroughLoginsAreObserved: failures after the first byte count, and those of
// the verification by IMAP do not count.
func TestPassthroughLoginsAreObserved(t *testing.T) {
	certificate := errors.New("invalid certificate")
	for _, test := range []struct {
		greeting, login error
		want            string
	}{
		{certificate, certificate, "pop3 failing"},
		{nil, io.EOF, "pop3 full"},
		{nil, fmt.Errorf("%w: %w", passthrough.ErrVerification, io.EOF), ""},
		{nil, auth.ErrCredentials, ""},
	} {
		server := scriptedIMAP(t, refusing("X", ""))
		p := startPool(t, "pop3 = ':1'", server)
		for _, name := range []string{"ada", "bob", "cat"} {
			credentials := auth.Credentials{User: name, Password: "x", Protocol: auth.ProtocolPOP3}
			p.PassThrough(t.Context(), p.auth, client, credentials, func(_ context.Context, to *passthrough.Target) error {
				to.Greeted(test.greeting)
				return unavailable(test.login)
			})
		}
		if got := p.states(server); got != test.want {
			t.Errorf("%v: %q, want %q", test.login, got, test.want)
		}
	}
}

// TestProbeWithoutAuthentication: Dovecot's preliminary greeting shows that it is not merely full.
func TestProbeWithoutAuthentication(t *testing.T) {
	for greeting, want := range map[string]health.Outcome{
		"Waiting for authentication process to respond..": health.Failed,
		"ready": health.Busy,
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		defer ln.Close()
		go func() {
			if c, err := ln.Accept(); err == nil {
				fmt.Fprintf(c, "* OK %s\r\n", greeting)
				bufio.NewReader(c).ReadString('\n')
				c.Close()
			}
		}()
		p := start(t, fmt.Sprintf("servers = ['%s']\ntls = 'none'", ln.Addr()), nil)
		got := p.Probe(&p.o.Config().Upstreams[0])(t.Context(), health.IMAP, ln.Addr().String())
		if got.Outcome != want {
			t.Errorf("%s: %+v", greeting, got)
		}
	}
}

func TestProbe(t *testing.T) {
	server := scriptedIMAP(t, refusing("X", ""))
	_, port, _ := net.SplitHostPort(server)
	p := start(t, fmt.Sprintf("servers = ['%s']\ntls = 'none'\npop3 = ':%s'\nlmtp = ':1'\nsubmission = '127.0.0.1:1'", server, port), nil)
	probe := p.Probe(&p.o.Config().Upstreams[0])
	for service, want := range map[health.Service]health.Outcome{
		health.IMAP:        health.OK,
		health.POP3:        health.OK,
		health.LMTP:        health.Refused,
		health.Submission:  health.OK, // on a host of its own
		health.ManageSieve: health.OK, // not configured
	} {
		if got := probe(t.Context(), service, server); got.Outcome != want {
			t.Errorf("%s: %+v", service, got)
		}
	}
}

// TestProbeOfLMTP: a probe must not contradict the deliveries that fail after the greeting.
func TestProbeOfLMTP(t *testing.T) {
	for replies, want := range map[string]health.Outcome{
		"220 ready\r\n250 ok\r\n":       health.OK,
		"220 ready\r\n500 not LMTP\r\n": health.Unusable,
		"554 no service\r\n":            health.Unusable,
		"421 busy\r\n":                  health.Busy,
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		var serving sync.WaitGroup
		serving.Go(func() {
			if c, err := ln.Accept(); err == nil {
				io.WriteString(c, replies)
				io.Copy(io.Discard, c)
				c.Close()
			}
		})
		_, port, _ := net.SplitHostPort(ln.Addr().String())
		p := start(t, fmt.Sprintf("servers = ['127.0.0.1:1']\ntls = 'none'\nlmtp = ':%s'", port), nil)
		if got := p.Probe(&p.o.Config().Upstreams[0])(t.Context(), health.LMTP, "127.0.0.1:1"); got.Outcome != want {
			t.Errorf("%q: %+v", replies, got)
		}
		ln.Close()
		serving.Wait()
	}
}
