package passthrough

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/frontend"
	"github.com/starling-mail/starling/internal/frontend/admission"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// servers returns a fake for each service that accepts any login.
func servers(t *testing.T) map[Service]*fake {
	return map[Service]*fake{
		POP3:        newFake(t, "+OK\n", map[string]string{"CAPA": "-ERR\n", "USER": "+OK\n", "PASS": "+OK in\n", "NOOP": "+OK\n"}),
		ManageSieve: newFake(t, "OK\n", map[string]string{plain: "OK \"in\"\n"}),
		Submission:  smtpServer(t, "CHUNKING"),
	}
}

func smtpServer(t *testing.T, extension string) *fake {
	return newFake(t, "220 x\n", map[string]string{"EHLO": "250-x\n250-AUTH PLAIN\n250 " + extension + "\n", "AUTH": "235 in\n",
		"NOOP": "250 OK\n", "DATA": "354 go\n", "end": "250 queued\n", "chunk": "250 chunk\n"})
}

func (d *dialogue) logIn(service Service) *dialogue {
	d.Helper()
	command, welcome := "AUTH PLAIN "+plain, map[Service]string{POP3: "+OK in", ManageSieve: `OK "in"`, Submission: "235"}[service]
	if service == ManageSieve {
		command = `AUTHENTICATE "PLAIN" "` + plain + `"`
	}
	d.say(command, "")
	d.upTo(welcome)
	return d
}

func (d *dialogue) greeted(service Service) *dialogue {
	d.Helper()
	d.upTo(map[Service]string{POP3: "+OK", ManageSieve: "OK", Submission: "220"}[service])
	return d
}

func goodbye(service Service, why frontend.Reason) string {
	return strings.ReplaceAll(frontend.Goodbye(string(service), why), "\r", "")
}

// TestGoodbye: clients of each service learn why their connection ends.
func TestGoodbye(t *testing.T) {
	for service, f := range servers(t) {
		t.Run(string(service), func(t *testing.T) {
			t.Parallel()
			_, dial := start(t, service, f, func(o *Options) {
				o.LoginTimeout, o.Servers = 100*time.Millisecond, func(Service) []*Target { return nil }
			})
			dial().greeted(service).ends(goodbye(service, frontend.NoLogin))

			frontends := new(frontend.Set)
			frontends.SetLimits(0, 1)
			s, dial := start(t, service, f, func(o *Options) { o.Frontends, o.MaxConnections = frontends, 2 })
			user, stranger := dial().logIn(service), dial().greeted(service)
			second := dial().greeted(service)
			stranger.ends(goodbye(service, frontend.Yield))
			second.say(strings.Repeat("x", 2*maxLine), "")
			second.ends(goodbye(service, tooLong))
			if err := frontends.Drain(t.Context(), 10, time.Millisecond, func(int) {}); err != nil {
				t.Error(err)
			}
			user.ends(goodbye(service, frontend.Drained))

			user = dial().logIn(service)
			go s.Shutdown(context.Background())
			user.ends(goodbye(service, frontend.Shutdown))
		})
	}
}

func TestNoGoodbyeInsideAHandshake(t *testing.T) {
	frontends := &frontend.Set{Admission: admission.NewCPUBound(0)}
	_, dial := start(t, POP3, servers(t)[POP3], func(o *Options) {
		o.Frontends = frontends
		o.TLS = new(tls.Config)
	})
	c := dial().greeted(POP3)
	c.say("STLS", "+OK Begin TLS\n")
	io.WriteString(c, "\x16")
	testwait.Until(t, "the queued handshake", frontends.Admission.HasWaiting)
	if err := frontends.Drain(t.Context(), 10, time.Millisecond, func(int) {}); err != nil {
		t.Error(err)
	}
	if text, _ := io.ReadAll(c.r); len(text) > 0 {
		t.Errorf("got %q", text)
	}
}

func TestSessionsOfOneUser(t *testing.T) {
	frontends := new(frontend.Set)
	frontends.SetLimits(0, 1)
	s, dial := start(t, POP3, servers(t)[POP3], func(o *Options) { o.Frontends = frontends })
	first, second := dial().logIn(POP3), dial().greeted(POP3)
	second.say("AUTH PLAIN "+plain, "-ERR [SYS/TEMP] Too many connections for this user\n")
	first.Close()
	s.done.Wait()
	second.logIn(POP3)
}

// TestLeavingWaitsForTheMessage: a submission may be silent within its message for longer than a pause.
func TestLeavingWaitsForTheMessage(t *testing.T) {
	t.Parallel()
	notice := ending.NewNotice()
	_, dial := start(t, Submission, servers(t)[Submission], withTarget(func(t *Target) { t.Notice = notice }))
	data, chunks := dial().logIn(Submission), dial().logIn(Submission)
	data.say("DATA", "354 go\n")
	chunks.say("BDAT 7\nchunk", "250 chunk\n")
	idle := dial().logIn(Submission)
	notice.Give(ending.NewPlan(ending.Reload, ending.Options{Reason: frontend.Moved}))
	idle.ends(goodbye(Submission, frontend.Moved)) // a pause has passed
	data.say("end\n.", "250 queued\n")
	chunks.say("BDAT 5 LAST\nend", "250 queued\n")
	data.ends(goodbye(Submission, frontend.Moved))
	chunks.ends(goodbye(Submission, frontend.Moved))
}

// TestBusyClientLeaves: a client that never pauses gets the goodbye as the answer to a command.
func TestBusyClientLeaves(t *testing.T) {
	t.Parallel()
	notice := ending.NewNotice()
	_, dial := start(t, POP3, servers(t)[POP3], withTarget(func(t *Target) { t.Notice = notice }))
	c := dial().logIn(POP3)
	notice.Give(ending.NewPlan(ending.Reload, ending.Options{Reason: frontend.Moved}))
	answer := "+OK\r\n"
	for tick := time.Tick(ending.IdleAfter / 20); answer == "+OK\r\n"; <-tick {
		c.say("NOOP", "")
		answer, _ = c.r.ReadString('\n')
	}
	equal(t, "last answer", answer, frontend.Goodbye("pop3", frontend.Moved))
}

// TestLostHold: a session ends at once when its hold is lost, and writes nothing after the hold has expired.
func TestLostHold(t *testing.T) {
	lost := make(chan struct{})
	var expired atomic.Bool
	hold := withTarget(func(t *Target) {
		t.Lost, t.Held = lost, func() error {
			if expired.Load() {
				return errors.New("expired")
			}
			return nil
		}
	})
	f := servers(t)[POP3]
	s, dial := start(t, POP3, f, hold)
	writing, waiting := dial().logIn(POP3), dial().logIn(POP3)
	_, dial = start(t, POP3, newFake(t, "+OK\n", nil), hold)
	loggingIn := dial().greeted(POP3)
	loggingIn.say("AUTH PLAIN "+plain, "")
	f.came()
	expired.Store(true)
	writing.say("DELE 1", "")
	writing.ends(goodbye(POP3, "expired, log in again"))
	close(lost)
	waiting.ends(goodbye(POP3, "expired, log in again"))
	loggingIn.upTo("-ERR [SYS/TEMP]")
	s.done.Wait()
	equal(t, "commands without a hold", f.came(), "")
}

// TestNoXCLIENTAfterLogin: the server trusts the node, so a user must not reach it with XCLIENT in any form.
func TestNoXCLIENTAfterLogin(t *testing.T) {
	f := smtpServer(t, "CHUNKING")
	_, dial := start(t, Submission, f)
	c := dial().logIn(Submission)
	c.say("EHLO again", "250-x\n250-CHUNKING\n250 AUTH PLAIN\n")
	f.came()
	for _, command := range []string{"XCLIENT LOGIN=bob", " xclient LOGIN=bob", `X"CLIENT" LOGIN=bob`, "XFORWARD ADDR=192.0.2.1", "STARTTLS", "AUTHX",
		"NOOP \rXCLIENT LOGIN=bob", "NOOP " + strings.Repeat("x", 2043) + "XCLIENT LOGIN=bob"} {
		c.say(command, "502 5.5.1 This command is not available after the login\n")
	}
	c.say("NOOP\nDATA\nXCLIENT is text\nend\n.\nXCLIENT LOGIN=bob", "250 OK\n354 go\n250 queued\n502 5.5.1 This command is not available after the login\n")
	c.say("BDAT x\nXCLIENT LOGIN=bob", "")
	c.ends(goodbye(Submission, badChunk))
	equal(t, "lines at the server", strings.TrimSuffix(f.came(), "\n."), "NOOP\nDATA\nXCLIENT is text\nend")

	_, dial = start(t, Submission, smtpServer(t, "SIZE"))
	c = dial().logIn(Submission)
	c.say("BDAT 19\nXCLIENT LOGIN=bob", "")
	c.ends(goodbye(Submission, badChunk))
}

// TestSecondAuth: the server never sees it, and the session goes on (RFC 4954 §4).
func TestSecondAuth(t *testing.T) {
	f := smtpServer(t, "SIZE")
	_, dial := start(t, Submission, f)
	c := dial().logIn(Submission)
	f.came()
	for _, command := range []string{
		"AUTH", "AUTH LOGIN", "auth plain AGJvYgBzZWNyZXQ=", "AUTH XOAUTH2 " + strings.Repeat("x", maxCommand),
	} {
		c.say(command, "503 5.5.1 Already logged in\n")
		c.say("NOOP", "250 OK\n")
		equal(t, "lines at the server", f.came(), "NOOP")
	}
}

// FuzzCopyMessage: the only line that any server could take for the end is the last one.
func FuzzCopyMessage(f *testing.F) {
	for _, seed := range []string{"a\r\n.\r\n", "a\n.\n", "a\r\nb\n.\nXCLIENT\r\n.\r\n", "a\r\n.\r\r\n.\n.\r\n\r\n.\r\n", strings.Repeat("x", 15) + "\r\n.\r\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		var out strings.Builder
		err := copyMessage(&out, bufio.NewReaderSize(strings.NewReader(input+"\r\n.\r\n"), 16), func() error { return nil })
		lines := strings.SplitAfter(out.String(), "\n")
		lines = lines[:len(lines)-1]
		for i, line := range lines {
			if !strings.HasSuffix(line, "\r\n") || (strings.TrimRight(line, "\r\n") == ".") != (i == len(lines)-1) || err != nil {
				t.Fatalf("%q: %v", out.String(), err)
			}
		}
		if end := strings.Index(input, "\r\n.\r\n"); end > 0 && !strings.Contains(input[:end], "\n") && input[0] != '.' && out.String() != input[:end+5] {
			t.Errorf("%q is changed", out.String())
		}
	})
}
