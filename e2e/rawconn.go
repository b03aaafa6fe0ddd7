//go:build unix

package e2e

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/emersion/go-sasl"

	"github.com/starling-mail/starling/e2e/node"
)

// Next returns the next response that reports a change.
func (l *RawConn) Next(t *testing.T, limit time.Duration) string {
	t.Helper()
	l.SetReadDeadline(time.Now().Add(limit))
	for {
		text, err := l.Reader.ReadString('\n')
		if err != nil {
			t.Fatalf("waiting for a change: %v", err)
		}
		if text = strings.TrimSpace(text); !strings.HasSuffix(text, "RECENT") && !strings.HasPrefix(text, "* OK") {
			return text
		}
	}
}

// Expect reads the next change, which must begin with prefix and contain part.
func (l *RawConn) Expect(t *testing.T, limit time.Duration, prefix, part string) {
	t.Helper()
	if got := l.Next(t, limit); !strings.HasPrefix(got, prefix) || !strings.Contains(got, part) {
		t.Fatalf("received %q, want %q ... %q", got, prefix, part)
	}
}

// Expunged reads up to the notification that a message was expunged. On a busy machine, the flag
// \Deleted is not reported before.
func (l *RawConn) Expunged(t *testing.T, number int) {
	t.Helper()
	got := l.Next(t, Soon)
	if strings.HasPrefix(got, fmt.Sprintf("* %d FETCH", number)) && strings.Contains(got, `\Deleted`) {
		got = l.Next(t, Soon)
	}
	if want := fmt.Sprintf("* %d EXPUNGE", number); got != want {
		t.Fatalf("received %q, want %q", got, want)
	}
}

// Scan reports whether text begins as format describes. It stores the number that stands in place
// of %d in n.
func Scan(text, format string, n *int) bool {
	_, err := fmt.Sscanf(text, format, n)
	return err == nil
}

// UntilBye reads up to BYE and the end of the connection.
func (l *RawConn) UntilBye() error {
	l.SetReadDeadline(time.Now().Add(Soon))
	rest, err := io.ReadAll(l.Reader)
	if err != nil || !strings.Contains(string(rest), "* BYE [UNAVAILABLE]") {
		return fmt.Errorf("%q, %w, want BYE", rest, err)
	}
	return nil
}

// A RawConn is a raw IMAP connection, for details that client libraries hide.
type RawConn struct {
	net.Conn
	Reader *bufio.Reader
}

// Idling logs the test's user in and returns a connection that idles on INBOX. If secure is true,
// it uses TLS.
func Idling(t *testing.T, n *node.Node, secure bool) *RawConn {
	t.Helper()
	var nc net.Conn
	var err error
	if secure {
		nc, err = tls.Dial("tcp", n.IMAPS, Trust(t, n))
	} else {
		nc, err = net.Dial("tcp", n.IMAP)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	l := &RawConn{Conn: nc, Reader: bufio.NewReader(nc)}
	l.Until(t, "* OK")
	l.Say(t, fmt.Sprintf("a LOGIN %q %q", User, Password))
	l.Until(t, "a OK")
	l.Say(t, "b SELECT INBOX")
	l.Until(t, "b OK")
	l.Say(t, "c IDLE")
	l.Until(t, "+")
	return l
}

func (l *RawConn) Say(t *testing.T, text string) {
	t.Helper()
	if _, err := fmt.Fprintf(l, "%s\r\n", text); err != nil {
		t.Fatal(err)
	}
}

// Until reads up to the line that begins with prefix.
func (l *RawConn) Until(t *testing.T, prefix string) {
	t.Helper()
	l.SetReadDeadline(time.Now().Add(Soon))
	for {
		text, err := l.Reader.ReadString('\n')
		if err != nil {
			t.Fatalf("waiting for %q: %v", prefix, err)
		}
		if strings.HasPrefix(text, prefix) {
			return
		}
	}
}

// Authenticate returns the response code of a refused login, and "" after a successful one.
func Authenticate(t *testing.T, n *node.Node, credentials sasl.Client) imap.ResponseCode {
	t.Helper()
	c := Dial(t, n, nil)
	err := c.Authenticate(credentials)
	if refused, ok := errors.AsType[*imap.Error](err); ok {
		return refused.Code
	} else if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Select("INBOX", nil).Wait(); err != nil {
		t.Errorf("SELECT after the login: %v", err)
	}
	return ""
}

// IdlingAs logs a user in, and returns a connection that idles on this user's INBOX.
func IdlingAs(addr, user string) (*RawConn, error) {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	l := &RawConn{Conn: nc, Reader: bufio.NewReader(nc)}
	nc.SetDeadline(time.Now().Add(Soon))
	for _, step := range []struct{ say, hear string }{
		{"", "* OK"}, {fmt.Sprintf("a LOGIN %q %q", user, Password), "a OK"}, {"b SELECT INBOX", "b OK"}, {"c IDLE", "+"},
	} {
		if step.say != "" {
			if _, err = fmt.Fprintf(nc, "%s\r\n", step.say); err != nil {
				break
			}
		}
		var text string
		for !strings.HasPrefix(text, step.hear) && err == nil {
			text, err = l.Reader.ReadString('\n')
			if text != "" && text[0] == step.hear[0] && !strings.HasPrefix(text, step.hear) && text[0] != '*' {
				err = fmt.Errorf("%s: %s", step.say, strings.TrimSpace(text))
			}
		}
	}
	if err != nil {
		nc.Close()
		return nil, fmt.Errorf("%s on %s: %w", user, addr, err)
	}
	nc.SetDeadline(time.Time{})
	return l, nil
}

// Hear is like expect, but skips other reports of flags: a backend may repeat a notification, or
// send flags that have not changed.
func (l *RawConn) Hear(t *testing.T, prefix, part string) {
	t.Helper()
	for {
		got := l.Next(t, Soon)
		if strings.HasPrefix(got, prefix) && strings.Contains(got, part) {
			return
		}
		if !strings.Contains(got, " FETCH (") && !strings.HasPrefix(got, "* FLAGS (") && !strings.Contains(got, "[PERMANENTFLAGS ") {
			t.Fatalf("received %q, want %q ... %q", got, prefix, part)
		}
	}
}

// RawSession logs in, and runs commands that must succeed.
func RawSession(t *testing.T, address, name string, commands ...string) *RawConn {
	t.Helper()
	nc, err := net.Dial("tcp", address)
	Must(t, err)
	t.Cleanup(func() { nc.Close() })
	c := &RawConn{Conn: nc, Reader: bufio.NewReader(nc)}
	c.Until(t, "* OK")
	for _, command := range append([]string{fmt.Sprintf("LOGIN %q %q", name, Password)}, commands...) {
		c.Succeed(t, command)
	}
	return c
}

func (l *RawConn) Succeed(t *testing.T, command string) {
	t.Helper()
	l.Say(t, "t "+command)
	for {
		line := l.Next(t, Soon)
		if strings.HasPrefix(line, "t OK") {
			return
		}
		if strings.HasPrefix(line, "t ") {
			t.Fatalf("%.40s: %s", command, line)
		}
	}
}

func (l *RawConn) AppendMail(t *testing.T, folder string) {
	t.Helper()
	text := Mail("new")
	l.Say(t, fmt.Sprintf("t APPEND %s {%d}", folder, len(text)))
	l.Until(t, "+")
	l.Say(t, text)
	l.Until(t, "t OK")
}
