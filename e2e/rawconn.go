//go:build unix

package e2e

import (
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
func (c *Raw) Next(t *testing.T, limit time.Duration) string {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(limit))
	for {
		text, err := c.Reader.ReadString('\n')
		if err != nil {
			t.Fatalf("waiting for a change: %v", err)
		}
		if text = strings.TrimSpace(text); !strings.HasSuffix(text, "RECENT") && !strings.HasPrefix(text, "* OK") {
			return text
		}
	}
}

// Expect reads the next change, which must begin with prefix and contain part.
func (c *Raw) Expect(t *testing.T, limit time.Duration, prefix, part string) {
	t.Helper()
	if got := c.Next(t, limit); !strings.HasPrefix(got, prefix) || !strings.Contains(got, part) {
		t.Fatalf("received %q, want %q ... %q", got, prefix, part)
	}
}

// Expunged reads up to the notification that a message was expunged. On a busy machine, the flag
// \Deleted is not reported before.
func (c *Raw) Expunged(t *testing.T, number int) {
	t.Helper()
	got := c.Next(t, Soon)
	if strings.HasPrefix(got, fmt.Sprintf("* %d FETCH", number)) && strings.Contains(got, `\Deleted`) {
		got = c.Next(t, Soon)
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
func (c *Raw) UntilBye() error {
	c.SetReadDeadline(time.Now().Add(Soon))
	rest, err := io.ReadAll(c.Reader)
	if err != nil || !strings.Contains(string(rest), "* BYE [UNAVAILABLE]") {
		return fmt.Errorf("%q, %w, want BYE", rest, err)
	}
	return nil
}

// RawConn is another name of Raw.
type RawConn = Raw

// Idling logs the test's user in and returns a connection that idles on INBOX. If secure is true,
// it uses TLS.
func Idling(t *testing.T, n *node.Node, secure bool) *Raw {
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
	c := NewRaw(nc)
	Must(t, c.idleInInbox(User))
	return c
}

func (c *Raw) Say(t *testing.T, text string) {
	t.Helper()
	Must(t, c.WriteLine(text))
}

// Until reads up to the line that begins with prefix.
func (c *Raw) Until(t *testing.T, prefix string) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(Soon))
	if _, _, err := c.ReadUntil(prefix); err != nil {
		t.Fatalf("waiting for %q: %v", prefix, err)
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
func IdlingAs(addr, user string) (*Raw, error) {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	c := NewRaw(nc)
	if err := c.idleInInbox(user); err != nil {
		nc.Close()
		return nil, fmt.Errorf("%s on %s: %w", user, addr, err)
	}
	return c, nil
}

// idleInInbox takes a new connection from the greeting to IDLE, which has the tag "c".
func (c *Raw) idleInInbox(user string) error {
	c.SetDeadline(time.Now().Add(Soon))
	defer c.SetDeadline(time.Time{})
	if _, _, err := c.ReadUntil("* OK"); err != nil {
		return fmt.Errorf("greeting: %w", err)
	}
	if _, err := c.Run("a", fmt.Sprintf("LOGIN %q %q", user, Password)); err != nil {
		return fmt.Errorf("LOGIN: %w", err)
	}
	if _, err := c.Run("b", "SELECT INBOX"); err != nil {
		return fmt.Errorf("SELECT: %w", err)
	}
	return c.Idle("c")
}

// Hear is like expect, but skips other reports of flags: a backend may repeat a notification, or
// send flags that have not changed.
func (c *Raw) Hear(t *testing.T, prefix, part string) {
	t.Helper()
	for {
		got := c.Next(t, Soon)
		if strings.HasPrefix(got, prefix) && strings.Contains(got, part) {
			return
		}
		if !strings.Contains(got, " FETCH (") && !strings.HasPrefix(got, "* FLAGS (") && !strings.Contains(got, "[PERMANENTFLAGS ") {
			t.Fatalf("received %q, want %q ... %q", got, prefix, part)
		}
	}
}

// RawSession logs in, and runs commands that must succeed.
func RawSession(t *testing.T, address, name string, commands ...string) *Raw {
	t.Helper()
	nc, err := net.Dial("tcp", address)
	Must(t, err)
	t.Cleanup(func() { nc.Close() })
	c := NewRaw(nc)
	c.Until(t, "* OK")
	for _, command := range append([]string{fmt.Sprintf("LOGIN %q %q", name, Password)}, commands...) {
		c.Succeed(t, command)
	}
	return c
}

func (c *Raw) Succeed(t *testing.T, command string) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(Soon))
	if _, err := c.Run("t", command); err != nil {
		t.Fatalf("%.40s: %v", command, err)
	}
}

func (c *Raw) AppendMail(t *testing.T, folder string) {
	t.Helper()
	text := Mail("new")
	c.Say(t, fmt.Sprintf("t APPEND %s {%d}", folder, len(text)))
	c.Until(t, "+")
	c.Say(t, text)
	c.Until(t, "t OK")
}
