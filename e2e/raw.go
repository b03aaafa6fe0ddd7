//go:build unix

package e2e

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// Answer returns the untagged responses to a command as one text, without quotes.
func (c *Raw) Answer(t *testing.T, command string) string {
	t.Helper()
	return strings.ReplaceAll(strings.Join(c.Command(t, command), "\n"), `"`, "")
}

// A Raw client is a rawclient.IMAP with deadlines, and with methods that fail the test.
type Raw struct{ *rawclient.IMAP }

// NewRaw returns a client on a connection. It does not read the greeting.
func NewRaw(nc net.Conn) *Raw { return &Raw{rawclient.NewIMAP(nc)} }

// RawLogin connects and logs the test's user in.
func RawLogin(t *testing.T, addr string) *Raw {
	t.Helper()
	c := RawConnect(t, addr)
	c.Command(t, fmt.Sprintf("LOGIN %q %q", User, Password))
	return c
}

// RawConnect connects and reads the greeting.
func RawConnect(t *testing.T, addr string) *Raw {
	t.Helper()
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	c := NewRaw(nc)
	if _, err := c.Response(); err != nil {
		t.Fatal(err)
	}
	return c
}

// Command sends a command and returns the untagged responses up to its OK.
func (c *Raw) Command(t *testing.T, text string) []string {
	t.Helper()
	list, err := c.Try(text)
	if err != nil {
		t.Fatalf("%.80q: %v", text, err)
	}
	return list
}

// Try is like command, but returns errors.
func (c *Raw) Try(text string) (list []string, err error) {
	c.SetDeadline(time.Now().Add(Soon))
	return c.Run(c.NextTag("r"), text)
}

// LiteralSize returns the size of the literal that a line announces.
func LiteralSize(line string) (int, bool) { return rawclient.LiteralSize(line) }

// Fetched returns the items of a FETCH response by name. Quoted strings and literals both become
// "s", followed by their bytes. NIL and numbers stay as they are.
func Fetched(response string) (map[string]string, error) {
	_, rest, ok := strings.Cut(response, " FETCH (")
	if !ok {
		return nil, fmt.Errorf("no FETCH response: %.100q", response)
	}
	items := map[string]string{}
	for !strings.HasPrefix(rest, ")") {
		rest = strings.TrimPrefix(rest, " ")
		end := strings.IndexByte(rest, ' ')
		if open := strings.IndexByte(rest, '['); open >= 0 && open < end {
			end = open + strings.IndexByte(rest[open:], ']')
			end += strings.IndexByte(rest[end:], ' ')
		}
		if end < 0 {
			return nil, fmt.Errorf("item without a value: %.100q", rest)
		}
		name := strings.ToUpper(rest[:end])
		var value strings.Builder
		var err error
		if rest, err = oneValue(rest[end+1:], &value, 0); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		items[name] = value.String()
	}
	return items, nil
}

// oneValue removes one value from the beginning of s, and appends it in the form described at
// fetched.
func oneValue(s string, w *strings.Builder, depth int) (rest string, err error) {
	switch {
	case s == "" || depth > 10_000:
		return "", fmt.Errorf("no value, or nested too deeply")
	case s[0] == '(':
		w.WriteByte('(')
		for s = s[1:]; !strings.HasPrefix(s, ")"); {
			if s, err = oneValue(strings.TrimPrefix(s, " "), w, depth+1); err != nil {
				return "", err
			}
			w.WriteByte(' ')
		}
		w.WriteByte(')')
		return s[1:], nil
	case s[0] == '"':
		var text strings.Builder
		for i := 1; i < len(s); i++ {
			switch s[i] {
			case '"':
				fmt.Fprintf(w, "s%q", text.String())
				return s[i+1:], nil
			case '\\':
				i++
			}
			if i < len(s) {
				text.WriteByte(s[i])
			}
		}
		return "", fmt.Errorf("string without an end")
	case s[0] == '{' || strings.HasPrefix(s, "~{"):
		head, rest, _ := strings.Cut(s, "\r\n")
		n, ok := LiteralSize(head)
		if !ok || n > len(rest) {
			return "", fmt.Errorf("incomplete literal")
		}
		fmt.Fprintf(w, "s%q", rest[:n])
		return rest[n:], nil
	}
	end := strings.IndexAny(s, " )(")
	if end <= 0 {
		return "", fmt.Errorf("not an atom: %.50q", s)
	}
	w.WriteString(s[:end])
	return s[end:], nil
}

// Append adds a message to INBOX.
func (c *Raw) Append(t *testing.T, received, text string) {
	t.Helper()
	if _, err := fmt.Fprintf(c.Conn, "append APPEND INBOX \"%s\" {%d}\r\n", received, len(text)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"+ ", "append OK"} {
		line, err := c.Response()
		if err != nil || !strings.HasPrefix(line, want) {
			t.Fatalf("APPEND: response %q, %v", line, err)
		}
		if want == "+ " {
			if _, err := io.WriteString(c.Conn, text+"\r\n"); err != nil {
				t.Fatal(err)
			}
		}
	}
}
