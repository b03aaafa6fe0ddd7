package proxy

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/auth/passwordprobe"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestWrongLoginNeedsAccess: Exchange answers a wrong password with OK, but checks it all the same.
func TestWrongLoginNeedsAccess(t *testing.T) {
	for answer, accepted := range map[string]bool{
		"OK done": true,
		"BAD User is authenticated but not connected.": false,
	} {
		dialer := &imapclient.Dialer{Addr: serverAfterLogin(t, answer), Security: imapclient.Plain, Limits: imapclient.DefaultLimits()}
		err := WrongLogin{User: "ada"}.Try(t.Context(), &config.Upstream{}, dialer)
		if (err == nil) != accepted {
			t.Errorf("%s: got %v, want accepted = %t", answer, err, accepted)
		}
	}
}

// serverAfterLogin accepts one connection and its LOGIN, and gives all other commands one answer.
func serverAfterLogin(t *testing.T, answer string) (address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		const ok = "OK [CAPABILITY IMAP4rev1] ready"
		fmt.Fprintf(c, "* %s\r\n", ok)
		for lines := bufio.NewScanner(c); lines.Scan(); {
			tag, command, _ := strings.Cut(lines.Text(), " ")
			if strings.HasPrefix(command, "LOGIN") {
				fmt.Fprintf(c, "%s %s\r\n", tag, ok)
			} else {
				fmt.Fprintf(c, "%s %s\r\n", tag, answer)
			}
		}
	}()
	return ln.Addr().String()
}

func TestProbeBeginsWithMadeUpUser(t *testing.T) {
	for wrong, wantDomain := range map[WrongLogin]string{
		{User: "ada"}:                                            "",
		{User: "ada@example.org"}:                                "example.org",
		{User: "ada@example.org*admin"}:                          "example.org",
		{User: "ada@example.org*admin@example.net"}:              "example.org",
		{User: "admin@example.net", Identity: "ada@example.org"}: "example.net",
		{User: "ada", Mechanism: auth.XOAuth2}:                   "",
	} {
		var tried []WrongLogin
		err := wrong.Probe(&config.Upstream{MasterSeparator: "*"}, func(w WrongLogin) error {
			tried = append(tried, w)
			return nil
		})
		must(t, err)
		first := tried[0]
		local, domain, _ := strings.Cut(first.User, "@")
		isMadeUp := strings.HasPrefix(local, "starling-probe-") && first.Identity == ""
		if !isMadeUp || domain != wantDomain || first.Mechanism != wrong.Mechanism {
			t.Errorf("%+v: the first attempt is %+v", wrong, first)
		}
		if !slices.Equal(tried[1:], []WrongLogin{wrong}) {
			t.Errorf("%+v: the further attempts are %+v", wrong, tried[1:])
		}
	}
}

// TestAnswersToMadeUpUser: the real name would be accepted, so Accepted shows that it was tried.
func TestAnswersToMadeUpUser(t *testing.T) {
	const (
		accepted     = passwordprobe.Accepted
		refused      = passwordprobe.Refused
		inconclusive = passwordprobe.Inconclusive

		internal     = "Internal error occurred. Refer to server log for more information."
		anyIMAP      = "* OK [CAPABILITY IMAP4rev1 ID] ready"
		dovecotIMAP  = "* OK [CAPABILITY IMAP4rev1 ID] Dovecot ready."
		dovecotSieve = "\"IMPLEMENTATION\" \"Dovecot Pigeonhole\"\r\nOK"
		capa         = "+OK\r\nSASL PLAIN\r\n."
		ehlo         = "250-mail\r\n250 AUTH PLAIN"
	)
	for _, c := range []struct {
		protocol string
		answers  []string
		want     passwordprobe.Result
	}{
		{auth.ProtocolIMAP, []string{dovecotIMAP, "TAG OK id", "TAG NO [AUTHENTICATIONFAILED] no"}, refused},
		{auth.ProtocolIMAP, []string{dovecotIMAP, "TAG OK id", "TAG NO [UNAVAILABLE] Temporary authentication failure."}, inconclusive},
		{auth.ProtocolIMAP, []string{dovecotIMAP, "TAG OK id", "TAG NO [UNAVAILABLE] " + internal}, accepted},
		{auth.ProtocolIMAP, []string{dovecotIMAP, "TAG OK id", "* BYE " + internal}, accepted},
		{auth.ProtocolIMAP, []string{dovecotIMAP, "TAG OK id", "* BYE Server shutting down."}, inconclusive},
		{auth.ProtocolIMAP, []string{dovecotIMAP, "TAG OK id"}, accepted},
		{auth.ProtocolIMAP, []string{dovecotIMAP}, inconclusive},
		{auth.ProtocolIMAP, []string{anyIMAP, "TAG OK id"}, inconclusive},
		{auth.ProtocolIMAP, []string{anyIMAP, "TAG OK id", "TAG NO Internal error occurred"}, inconclusive},
		{auth.ProtocolIMAP, []string{anyIMAP, "* ID (\"name\" \"Dovecot\")\r\nTAG OK id"}, accepted},

		{auth.ProtocolPOP3, []string{"+OK", capa, "+ ", "-ERR Login failed."}, refused},
		{auth.ProtocolPOP3, []string{"+OK", capa, "+ ", "-ERR Temporary problem"}, inconclusive},
		{auth.ProtocolPOP3, []string{"+OK", capa, "+ ", "-ERR [SYS/TEMP] " + internal}, accepted},
		{auth.ProtocolPOP3, []string{"+OK", capa, "+ "}, inconclusive},
		{auth.ProtocolPOP3, []string{"+OK Dovecot ready.", capa, "+ "}, accepted},
		{auth.ProtocolPOP3, []string{"+OK Dovecot ready.", capa}, inconclusive},
		{auth.ProtocolPOP3, []string{"+OK Dovecot ready.", "-ERR", "+OK"}, accepted},

		{auth.ProtocolSieve, []string{dovecotSieve, `NO "Authentication failed."`}, refused},
		{auth.ProtocolSieve, []string{dovecotSieve, `NO "` + internal + `"`}, accepted},
		{auth.ProtocolSieve, []string{dovecotSieve}, accepted},
		{auth.ProtocolSieve, []string{"\"XCLIENT\"\r\n" + dovecotSieve}, inconclusive},
		{auth.ProtocolSieve, []string{"OK"}, inconclusive},

		{auth.ProtocolSMTP, []string{"220 mail", ehlo, "535 5.7.8 no"}, refused},
		{auth.ProtocolSMTP, []string{"220 mail", ehlo, "454 4.7.0 no"}, inconclusive},
		{auth.ProtocolSMTP, []string{"220 mail", ehlo}, inconclusive},
		{auth.ProtocolSMTP, []string{"220 mail Dovecot ready.", ehlo}, accepted},
	} {
		address := serverWithAnswers(t, c.answers)
		p := start(t, "address = '"+address+"'\ntls = 'none'", nil)
		r := new(Route)
		r.Upstream = &p.o.Config().Upstreams[0]
		r.Server = Server{Address: address, Security: imapclient.Plain}
		err := WrongLogin{User: "ada"}.Probe(r.Upstream, func(w WrongLogin) error {
			if w.User == "ada" {
				return nil
			}
			return p.tryWrong(t.Context(), r, c.protocol, w)
		})
		if got := ProbeResult(err); got != c.want {
			t.Errorf("%s, %q: result %d (%v), want %d", c.protocol, c.answers, got, err, c.want)
		}
	}
}

// serverWithAnswers greets one connection with the first answer, and sends the next one after each line.
// Then it hangs up. TAG stands for the first word of the line.
func serverWithAnswers(t *testing.T, answers []string) (address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var serving sync.WaitGroup
	t.Cleanup(func() {
		ln.Close()
		serving.Wait()
	})
	serving.Go(func() {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		lines := bufio.NewScanner(c)
		for _, answer := range answers {
			tag, _, _ := strings.Cut(lines.Text(), " ")
			fmt.Fprint(c, strings.ReplaceAll(answer, "TAG", tag), "\r\n")
			if !strings.HasPrefix(answer, "* BYE") {
				lines.Scan()
			}
		}
	})
	return ln.Addr().String()
}
