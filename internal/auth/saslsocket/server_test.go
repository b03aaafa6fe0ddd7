package saslsocket

import (
	"bufio"
	"context"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// TestPostfix logs in as Postfix does: with an initial response, and with one request after the
// other on the same connection.
func TestPostfix(t *testing.T) {
	s := start(t, nil)
	c := s.dial(t)
	c.send("VERSION", "1", "1")
	c.send("CPID", "4711")
	c.want("VERSION", "1", "1")
	c.want("MECH", "PLAIN", "plaintext")
	c.want("MECH", "LOGIN", "plaintext")
	for _, form := range []string{`^SPID\t\d+$`, `^CUID\t\d+$`, `^COOKIE\t[0-9a-f]{32}$`, `^DONE$`} {
		if line := c.line(); !regexp.MustCompile(form).MatchString(line) {
			t.Errorf("%q does not match %s", line, form)
		}
	}
	asked := func(id, mechanism string, more ...string) []string {
		return append([]string{"AUTH", id, mechanism, "service=smtp", "nologin", "lip=192.0.2.1", "rip=2001:db8::7", "secured"}, more...)
	}
	c.send(asked("1", "plain", "resp="+plain("", "ada"))...)
	c.want("OK", "1", "user=ada@example.org")
	c.send(asked("2", "PLAIN", "resp="+b64("\x00ada\x00wrong"))...)
	c.want("FAIL", "2", "user=ada", "reason=wrong user name or password")

	c.send(asked("3", "LOGIN")...)
	c.want("CONT", "3", b64("Username:"))
	c.send("CONT", "3", b64("ada"))
	c.want("CONT", "3", b64("Password:"))
	c.send("CONT", "3", b64(secret))
	c.want("OK", "3", "user=ada@example.org")

	if want := slices.Repeat([]netip.Addr{netip.MustParseAddr("2001:db8::7")}, 3); !slices.Equal(s.remotes, want) {
		t.Errorf("logins from %v, want %v", s.remotes, want)
	}
	if log := s.log.String(); strings.Count(log, `"remote":"2001:db8::7","user":"ada@example.org","service":"smtp"`) != 2 {
		t.Errorf("the log should have two logins:\n%s", log)
	}
}

// TestExim logs in as Exim does: it sends nothing before it has read the whole greeting, and an
// empty response if its client has sent none.
func TestExim(t *testing.T) {
	c := start(t, nil).dial(t)
	for c.line() != "DONE" {
	}
	c.send("VERSION\t1\t0\nCPID\t4712\nAUTH\t1\tPLAIN\tservice=smtp\tsecured\trip=192.0.2.7\tlip=192.0.2.1\tnologin\tresp=")
	c.want("CONT", "1", "")
	c.send("CONT", "1", plain("", "ada"))
	c.want("OK", "1", "user=ada@example.org")
}

// TestRefusals checks FAIL for each kind of error while another login is being checked. Without
// another login, a temporary failure must end the connection instead.
func TestRefusals(t *testing.T) {
	s := start(t, nil)
	c := s.hello(t)
	c.send("AUTH", "1", "PLAIN", "service=smtp", "resp="+plain("", "slow"))
	const later, temp = "too many failed logins, try again later", "temp\tcode=temp_fail"
	for name, want := range map[string]string{
		"store":    "user=store\treason=temporary failure, try again later\t" + temp,
		"guessed":  "user=guessed\treason=" + later + "\t" + temp,
		"disabled": "user=disabled\treason=this account is disabled\tuser_disabled\tcode=user_disabled",
		"expired":  "user=expired\treason=the password has expired\tpass_expired\tcode=pass_expired",
		"other":    "user=other\treason=acting for another user is not allowed\tauthz\tcode=authz_fail",
	} {
		c.send("AUTH", "2", "PLAIN", "service=smtp", "resp="+plain("boss", name))
		c.want("FAIL", "2", want)
	}
	for response, want := range map[string]string{
		"!":                    "reason=malformed response",
		b64("ada"):             "reason=malformed response",
		"=":                    "reason=malformed response",
		b64("\x00a\tb\n\x00x"): "user=a\x01tb\x01l\treason=wrong user name or password",
	} {
		c.send("AUTH", "3", "PLAIN", "service=smtp", "resp="+response)
		c.want("FAIL", "3", want)
	}
	c.send("AUTH", "4", "CRAM-MD5", "service=smtp")
	c.want("FAIL", "4", "reason=unknown mechanism")
	close(s.block)
	c.want("OK", "1", "user=slow@example.org")

	// Postfix and Exim report a temporary failure to their client after the loss of the connection,
	// but not after FAIL.
	c.send("AUTH", "5", "PLAIN", "service=smtp", "resp="+plain("", "store"))
	c.wantEnd()
}

// TestLogins checks the limits of one connection, and CANCEL.
func TestLogins(t *testing.T) {
	s := start(t, nil)
	c := s.hello(t)
	login := func(id, name string) { c.send("AUTH", id, "PLAIN", "service=smtp", "resp="+plain("", name)) }

	// A connection may have three unfinished logins. So if four clients do not answer, the first
	// one is forgotten.
	for _, id := range []string{"1", "2", "3", "4"} {
		c.send("AUTH", id, "PLAIN", "service=smtp")
		c.want("CONT", id, "")
	}
	c.send("CONT", "1", plain("", "ada"))
	c.want("FAIL", "1", "reason=this login has taken too long", temporary)
	c.send("CANCEL", "2")
	c.send("CONT", "2", plain("", "ada"))
	c.want("FAIL", "2", "reason=this login has taken too long", temporary)
	c.send("CONT", "3", plain("", "ada"))
	c.want("OK", "3", "user=ada@example.org")

	// Slow checks do not delay other logins, unless they reach the limit.
	login("5", "slow")
	login("6", "slow")
	login("7", "ada")
	c.want("OK", "7", "user=ada@example.org") // 4 is forgotten
	login("8", "slow")
	login("9", "ada")
	c.want("FAIL", "9", "reason=too many logins at the same time", temporary)
	c.send("CANCEL", "5")
	c.send("CANCEL", "6")
	c.send("CONT", "10")
	c.want("FAIL", "10", "reason=this login has taken too long", temporary) // so both were read
	close(s.block)
	c.want("OK", "8", "user=slow@example.org")
}

// TestProtocolErrors checks that wrong input ends the connection, and is explained in the log.
func TestProtocolErrors(t *testing.T) {
	for name, c := range map[string]struct {
		input string
		want  protocolError
	}{
		"version":        {"VERSION\t2\t0\n", errVersion},
		"no version":     {"CPID\t1\n", errFirst},
		"second version": {"VERSION\t1\t1\nVERSION\t1\t1\n", errFirst},
		"unknown":        {"VERSION\t1\t1\nEHLO localhost\n", errVerb},
		"no id":          {"VERSION\t1\t1\nAUTH\tPLAIN\n", errID},
		"large id":       {"VERSION\t1\t1\nCANCEL\t4294967296\n", errID},
		"repeated id":    {"VERSION\t1\t1\nAUTH\t1\tPLAIN\tresp=" + plain("", "slow") + "\nAUTH\t1\tPLAIN\n", errRepeated},
		"not asked":      {"VERSION\t1\t1\nAUTH\t1\tPLAIN\tresp=" + plain("", "slow") + "\nCONT\t1\tYQ==\n", errUnasked},
		"long line":      {"VERSION\t1\t1\nAUTH\t1\tPLAIN\tresp=" + strings.Repeat("A", maxLine), errTooLong},
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t, nil)
			client := s.dial(t)
			client.send(c.input)
			for client.line() != "DONE" {
			}
			<-s.log.first
			close(s.block) // a login may still be being checked
			for {
				line, err := client.r.ReadString('\n')
				if err != nil {
					break
				}
				if line != "OK\t1\tuser=slow@example.org\n" {
					t.Errorf("got %q", line)
				}
			}
			s.stop()
			<-s.done
			if log := s.log.String(); !strings.Contains(log, `"error":"`+string(c.want)+`"`) {
				t.Errorf("the log does not have %q:\n%s", c.want, log)
			}
		})
	}
}

// TestConnections checks that connections above the limit are refused until another one ends.
// TestTrusted: only trusted addresses may connect by TCP.
func TestTrusted(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	srv := New(Options{Auth: &fakeAuth{}, MaxConnections: 10, MaxLogins: 3, Timeout: time.Minute, Log: zerolog.Nop(),
		Trusted: []netip.Prefix{netip.MustParsePrefix("127.0.0.2/32")}})
	served := make(chan error)
	go func() { served <- srv.Serve(ctx, ln) }()
	for from, want := range map[string]string{"127.0.0.1": "", "127.0.0.2": "VERSION\t1\t1\n"} {
		d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		c, err := d.DialContext(ctx, "tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := bufio.NewReader(c).ReadString('\n'); got != want {
			t.Errorf("from %s: the server says %q, want %q", from, got, want)
		}
		c.Close()
	}
	stop()
	if err := <-served; err != nil {
		t.Error(err)
	}
}

func TestConnections(t *testing.T) {
	s := start(t, func(o *Options) { o.MaxConnections = 1 })
	first := s.hello(t)
	s.dial(t).wantEnd()
	first.send("nonsense")
	first.wantEnd()
	for { // the server may notice the end of the first connection later than the client
		c := s.dial(t)
		if _, err := c.r.ReadString('\n'); err == nil {
			return
		}
	}
}

// TestStop checks that the end of the server does not wait for clients or for slow password checks.
func TestStop(t *testing.T) {
	s := start(t, nil)
	idle, busy := s.hello(t), s.hello(t)
	busy.send("AUTH", "1", "PLAIN", "service=smtp", "resp="+plain("", "slow"))
	busy.send("AUTH", "2", "PLAIN", "service=smtp", "resp="+plain("", "ada"))
	busy.want("OK", "2", "user=ada@example.org") // so 1 is being checked
	s.stop()
	idle.wantEnd()
	busy.wantEnd()
	<-s.done
}
