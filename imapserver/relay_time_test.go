package imapserver_test

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A halfClosing is a client that can end its input, and still read.
type halfClosing struct{ *imaptest.Conn }

const endOfInput = "\x04"

func (c halfClosing) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if strings.HasSuffix(string(p[:n]), endOfInput) {
		return n - len(endOfInput), io.EOF
	}
	return n, err
}

// TestRelayTimeLimits: the node limits the silence of a client, but not that of a backend. In a script,
// C and S are input from client and server, EOF is the client's half-close, and anything else is a pause.
func TestRelayTimeLimits(t *testing.T) {
	const idling = "C a IDLE|S + idling|"
	for script, bye := range map[string]string{
		"29m":                              "",
		"31m":                              "idle too long",
		"20m|S * 1 EXISTS|20m":             "idle too long",
		idling + "31m":                     "idle too long",
		idling + "20m|S * OK here|29m":     "",
		idling + "20m|S * OK here|31m":     "idle too long",
		"C a NOOP|3h":                      "",
		"C a NOOP|3h|S a OK done|29m":      "",
		"C a NOOP|3h|S a OK done|31m":      "idle too long",
		"C a APPEND x {9}|3h|S + go|1m":    "",
		"C a APPEND x {9}|3h|S + go|3m":    "not completed in time",
		"C a NOOP|EOF|3h":                  "",
		"C a NOOP|C b X {9+}|EOF|3h":       "",
		"C a NOOP|EOF|3h|S a OK done|31m":  "idle too long",
		"C a IDLE|C DONE|EOF|1h|S + go|1h": "",
	} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			h := newRelayHost(t)
			ln := imaptest.NewListener()
			h.serve(ln, imapserver.ListenerOptions{})
			client, backend := imaptest.NewConn(), imaptest.NewConn()
			h.expectLogin(backend, func() error {
				_, err := backend.Write([]byte("EOF\r\n"))
				return err
			}, "IMAP4rev1")
			ln.Offer(halfClosing{client})
			client.Send("l LOGIN alice secret\r\n")

			var commands string
			for step := range strings.SplitSeq(script, "|") {
				synctest.Wait()
				switch kind, text, _ := strings.Cut(step, " "); kind {
				case "C":
					client.Send(text + "\r\n")
					commands += text + "\r\n"
				case "S":
					backend.Send(text + "\r\n")
				case "EOF":
					client.Send(endOfInput)
					commands += "EOF\r\n"
				default:
					pause, err := time.ParseDuration(step)
					h.must(err)
					time.Sleep(pause)
				}
			}
			synctest.Wait()
			_, got, _ := strings.Cut(client.Received(), "* BYE ")
			if !strings.Contains(got, bye) || backend.Closed() != (bye != "") {
				t.Errorf("%s: got BYE %q, and the session has ended: %v; want %q", script, got, backend.Closed(), bye)
			}
			if got := backend.Received(); got != commands {
				t.Errorf("%s: the backend got %q, want %q", script, got, commands)
			}
			client.HangUp()
			backend.HangUp()
		})
	}
}

// TestRelayProgressIsNoAnswer: the status must show a hanging command, also if its backend is not silent.
func TestRelayProgressIsNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		h := newRelayHost(t)
		ln := imaptest.NewListener()
		h.serve(ln, imapserver.ListenerOptions{})
		client, backend := imaptest.NewConn(), imaptest.NewConn()
		own := h.expectLogin(backend, backend.Close, "IMAP4rev1 IDLE")
		ln.Offer(client)
		for _, step := range []struct {
			command, response string
			owesAnswer        bool
		}{
			{"l LOGIN alice secret\r\n", "", false},
			{"a SELECT INBOX\r\n", "", true},
			{"", "* NO Mailbox is locked\r\n", true},
			{"", "* OK Hang in there\r\n", true},
			{"", "* OK [UIDNEXT 1] next\r\na OK done\r\n", false},
			{"", "* OK [ALERT] no command is running\r\n", false},
			{"b IDLE\r\n", "+ idling\r\n", false},
			{"", "* OK Still here\r\n", false},
			{"DONE\r\n", "b OK done\r\n", false},
			{"c LOGOUT\r\n", "", false},
		} {
			client.Send(step.command)
			synctest.Wait()
			backend.Send(step.response)
			synctest.Wait()
			if got := own.owesAnswer.Load(); got != step.owesAnswer {
				t.Errorf("after %q: the backend owes an answer: %t", step.command+step.response, got)
			}
		}
		client.HangUp()
		backend.HangUp()
	})
}

// TestRelayHalfCloseWithTLS: the backend learns of the half-close after its answers.
func TestRelayHalfCloseWithTLS(t *testing.T) {
	for _, unfinished := range []string{"", "c APPEND x {9+}\r\nabc"} {
		synctest.Test(t, func(t *testing.T) {
			testwait.LimitBubble(t)
			h := newRelayHost(t)
			ln := imaptest.NewListener()
			h.serve(ln, imapserver.ListenerOptions{})
			client, backend := imaptest.NewConn(), imaptest.NewConn()
			closeWrite := func() error {
				_, err := backend.Write([]byte("EOF"))
				return err
			}
			h.expectLogin(backend, closeWrite, "IMAP4rev1").link.Encrypted = true
			ln.Offer(halfClosing{client})
			client.Send("l LOGIN alice secret\r\n")
			synctest.Wait()
			client.Send("a NOOP\r\nb NOOP\r\n" + unfinished + endOfInput)
			for _, answer := range []string{"a OK done\r\n", "b OK done\r\n", ""} {
				synctest.Wait()
				if ended := strings.HasSuffix(backend.Received(), "EOF"); ended != (answer == "") {
					t.Errorf("before the answer %q: the backend's input has ended: %t", answer, ended)
				}
				backend.Send(answer)
			}
			backend.Close()
		})
	}
}

// TestRelayIdleTime: the time since the last command goes on while the backend talks in IDLE.
func TestRelayIdleTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		h := newRelayHost(t)
		ln := imaptest.NewListener()
		h.serve(ln, imapserver.ListenerOptions{})
		client, backend := imaptest.NewConn(), imaptest.NewConn()
		h.expectLogin(backend, func() error { return nil }, "IMAP4rev1")
		ln.Offer(client)
		client.Send("l LOGIN alice secret\r\n")
		for _, step := range []struct {
			sender *imaptest.Conn
			line   string
			idle   time.Duration
		}{
			{client, "a NOOP", 0},
			{backend, "a OK done", 0},
			{client, "b IDLE", 0},
			{backend, "+ idling", 0},
			{backend, "* OK Still here", time.Minute},
			{backend, "* 1 EXISTS", 2 * time.Minute},
			{client, "DONE", 0},
		} {
			time.Sleep(time.Minute)
			step.sender.Send(step.line + "\r\n")
			synctest.Wait()
			if got := time.Since(h.server.Connections(imapserver.Selection{}, 0, 1)[0].Active); got != step.idle {
				t.Errorf("after %q: idle for %v, want %v", step.line, got, step.idle)
			}
		}
		client.HangUp()
		backend.HangUp()
	})
}
