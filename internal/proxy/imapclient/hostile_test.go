package imapclient_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestGreeting tests valid and invalid greetings.
func TestGreeting(t *testing.T) {
	for greeting, want := range map[string]string{
		"* OK [CAPABILITY IMAP4rev1 IDLE] hi\n": "",
		"* OK\n":                                "asks",
		"* PREAUTH [CAPABILITY IMAP4rev1] hi\n": "in",
		"* BYE [UNAVAILABLE] later\n":           "*imapclient.ByeError",
		"* NO no\n":                             "*imapclient.ProtocolError",
		"+ hi\n":                                "*imapclient.ProtocolError",
		"HTTP/1.1 400 Bad Request\n":            "*imapclient.ProtocolError",
		"\x00":                                  "*imapclient.NetworkError",
		"* OK [CAPABILITY IMAP4rev1\n":          "asks",
		strings.Repeat("x", 2<<20):              "*imapclient.ProtocolError",
	} {
		var steps []step
		if want == "asks" {
			steps = []step{{"CAPABILITY", "* CAPABILITY IMAP4REV1 IDLE  \n$ OK\n"}}
		}
		if want == "*imapclient.ProtocolError" {
			greeting += "\x00"
		}
		c, err := play(t, greeting, steps...).dialer().Dial(t.Context())
		switch want {
		case "", "asks":
			if err != nil || c.LoggedIn() || !c.Caps().Has(imap.CapIdle) || !c.Caps().Has(imap.CapIMAP4rev1) {
				t.Errorf("%.40q: %v", greeting, err)
			}
		case "in":
			if err != nil || !c.LoggedIn() {
				t.Errorf("%.40q: %v", greeting, err)
			}
		default:
			if got := fmt.Sprintf("%T", err); got != want || strings.Contains(want, "Bye") && imapclient.CodeOf(err) != imap.ResponseCodeUnavailable {
				t.Errorf("%.40q: %v (%s), want a %s", greeting, err, got, want)
			}
		}
	}
}

// TestBroken checks that each of these responses to a search ends the connection.
func TestBroken(t *testing.T) {
	limits := imapclient.Limits{Response: 256 << 10, Value: 16 << 10, Memory: 1 << 20, Depth: 50, Items: 100, Skip: 128 << 10}
	for name, say := range map[string]string{
		"tag never sent":              "s99 OK\n",
		"neither OK nor NO":           "$ MAYBE\n",
		"continuation":                "+ go on\n",
		"line without end":            "* SEARCH " + strings.Repeat("1 ", int(limits.Response)),
		"unknown without end":         "* XYZ " + strings.Repeat("1 ", int(limits.Skip)),
		"literal in unknown response": "* XYZ {99999999}\n",
		"no number":                   "* 12\n",
		"message 0":                   "* 0 EXPUNGE\n",
		"number too large":            "* 4294967296 EXISTS\n",
		"negative literal":            "* 1 FETCH (BODY[] {-1}\n",
		"literal beyond 63 bits":      "* 1 FETCH (BODY[] {9223372036854775808}\n",
		"huge unrequested body":       "* 1 FETCH (BODY[] {9223372036854775807}\n",
		"items without end":           "* 1 FETCH (" + strings.Repeat("UID 1 ", limits.Items+1) + ")\n",
		"unknown VANISHED tag":        "* VANISHED (LATER) 1\n",
		"vanished with holes":         "* VANISHED 1,,2\n",
		"preauth":                     "* PREAUTH hello\n",
	} {
		t.Run(name, func(t *testing.T) {
			d := play(t, "* OK [CAPABILITY IMAP4rev1] hi\n", step{"UID SEARCH ALL", say + "\x00"}).dialer()
			d.Limits = limits
			c, err := d.Dial(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			ended[*imapclient.ProtocolError](t, c, c.Do(t.Context(), &imapclient.Search{Key: imapwire.SearchAnd{}}))
		})
	}
}

// TestAnsweredTwice checks that a second reply to the same command ends the connection.
func TestAnsweredTwice(t *testing.T) {
	c := dial(t, "", step{"NOOP", "$ OK\n$ OK\n"}, step{"NOOP", ""})
	ended[*imapclient.ProtocolError](t, c, c.Do(t.Context(), &imapclient.Noop{}, &imapclient.Noop{}))
}

// TestTooBig: a message has an item that is too large or too deeply nested. This item must be left
// out, but the other items of the message must be returned.
func TestTooBig(t *testing.T) {
	limits := imapclient.DefaultLimits()
	for _, value := range []string{
		strings.Repeat("(", limits.Depth+1) + strings.Repeat(")", limits.Depth+1),
		`("` + strings.Repeat("a", limits.Value) + `")`,
		"({1100000}\n" + strings.Repeat("a", 1_100_000) + ")",
	} {
		c := dial(t, "", step{"UID FETCH 1 (X)", "* 1 FETCH (BODYSTRUCTURE " + value + " UID 1 ENVELOPE (a))\n$ OK\n"})
		m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(1, 1), Items: "X"})
		m.Next()
		if i := m.Item(); !i.TooBig || i.Raw != nil {
			t.Errorf("%.20q: %v, %d octets", value, i.TooBig, len(i.Raw))
		}
		if i := m.Item(); i.Number != 1 {
			t.Errorf("%.20q: %+v", value, i)
		}
		if i := m.Item(); i.TooBig || string(i.Raw) != "(a)" {
			t.Errorf("%.20q: %+v", value, i)
		}
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestStartTLSIsNotTricked checks that Dial fails if an attacker between client and server prevents
// STARTTLS, or sends data before the TLS handshake.
func TestStartTLSIsNotTricked(t *testing.T) {
	for name, c := range map[string]struct {
		greeting string
		steps    []step
		network  bool
	}{
		"not offered":             {"* OK [CAPABILITY IMAP4rev1] hi\n", nil, true},
		"refused":                 {"* OK [CAPABILITY IMAP4rev1 STARTTLS] hi\n", []step{{"STARTTLS", "$ BAD no\n"}}, true},
		"PREAUTH":                 {"* PREAUTH [CAPABILITY IMAP4rev1 STARTTLS] hi\n", nil, false},
		"sent before TLS":         {"* OK [CAPABILITY IMAP4rev1 STARTTLS] hi\n", []step{{"STARTTLS", "$ OK go\n* CAPABILITY X\n"}}, false},
		"continuation before TLS": {"* OK [CAPABILITY IMAP4rev1 STARTTLS] hi\n", []step{{"STARTTLS", "+ go\n"}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := play(t, c.greeting, c.steps...)
			d := s.dialer()
			d.Security = imapclient.StartTLS
			cn, err := d.Dial(t.Context())
			_, protocol := errors.AsType[*imapclient.ProtocolError](err)
			if cn != nil || err == nil || protocol == c.network || !s.nc.Closed() {
				t.Errorf("%v, closed %v", err, s.nc.Closed())
			}
		})
	}
}

// TestOdd checks that harmless errors and unknown responses do not end the connection.
func TestOdd(t *testing.T) {
	limits := imapclient.DefaultLimits()
	for name, c := range map[string]struct {
		say     string
		skipped uint64
	}{
		"unknown response":          {"* XNEW (a {3}\n)\n b) \"x\n* 7 XOLD a\n", 2},
		"text with a literal in it": {"* OK see {9}\n", 0},
		"untagged NO and BAD":       {"* NO disk is full\n* BAD what\n", 0},
		"no text":                   {"* OK\n* OK [ALERT]\n", 0},
		"lone line feeds":           {"* 3 EXISTS\r* 4 EXISTS\n", 0},
		"unrequested LIST":          {"* LIST () \"/\" x\n* STATUS x (MESSAGES 1)\n", 2},
		"deep value":                {"* 1 FETCH (BODYSTRUCTURE " + strings.Repeat("(", 2*limits.Depth) + strings.Repeat(")", 2*limits.Depth) + ")\n", 0},
		"large value":               {"* 1 FETCH (ENVELOPE (\"" + strings.Repeat("a", limits.Value) + "\"))\n", 0},
		"large literal in a value":  {"* 1 FETCH (ENVELOPE ({1100000}\n" + strings.Repeat("a", 1_100_000) + "))\n", 0},
		"extra spaces":              {"*  3  EXISTS \n* 1 FETCH ( UID 1  FLAGS ( \\Seen ) )\n", 0},
		"no flags":                  {"* FLAGS ()\n* RECENT\n* 0 RECENT\n", 1},
		"invalid date":              {"* 1 FETCH (INTERNALDATE \"yesterday\" INTERNALDATE NIL)\n", 0},
		"unrequested body":          {"* 1 FETCH (BODY[] {3}\nabc)\n", 0},
	} {
		t.Run(name, func(t *testing.T) {
			say := strings.ReplaceAll(c.say, "EXISTS\r*", "EXISTS\n*")
			cn := dial(t, "", step{"UID SEARCH ALL", say + "* SEARCH 4\n$ OK done\n"}, step{"NOOP", "$ OK\n"})
			s := imapclient.Search{Key: imapwire.SearchAnd{}}
			do(t, cn, &s)
			do(t, cn, &imapclient.Noop{})
			same(t, "UIDs", s.UIDs, uids(4, 4))
			if cn.Skipped() != c.skipped {
				t.Errorf("%d responses skipped, want %d", cn.Skipped(), c.skipped)
			}
		})
	}
}

// TestBye checks that a command ended by BYE returns the server's reason.
func TestBye(t *testing.T) {
	c := dial(t, "", step{"NOOP", "* BYE [UNAVAILABLE] maintenance\n\x00"})
	err := c.Do(t.Context(), &imapclient.Noop{})
	if ended[*imapclient.ByeError](t, c, err); imapclient.CodeOf(err) != imap.ResponseCodeUnavailable {
		t.Error(err)
	}
	if err := c.Do(t.Context(), &imapclient.Noop{}); err != c.Err() {
		t.Error(err)
	}
}

// TestLogout checks that Logout reports no error for BYE, even without a tagged response.
func TestLogout(t *testing.T) {
	for _, say := range []string{"* BYE see you\n$ OK\n", "* BYE see you\n\x00"} {
		c := dial(t, "", step{"LOGOUT", say})
		if err := c.Logout(t.Context()); err != nil {
			t.Error(err)
		}
		if err := c.Err(); !errors.Is(err, imapclient.ErrClosed) && imapclient.CodeOf(err) != "" {
			t.Error(err)
		}
	}
}

// TestCutAnywhere cuts the connection after each octet of the server's responses. The client must
// not hang or panic, nor accept an incomplete reply.
func TestCutAnywhere(t *testing.T) {
	greeting := "* OK [CAPABILITY IMAP4rev1] hi\n"
	search := "* 3 EXISTS\n* SEARCH 1 2 3\n* OK [X a \"]\"] y\n$ OK [HIGHESTMODSEQ 3] done\n"
	fetch := "* 1 FETCH (UID 7 FLAGS (\\Seen) ENVELOPE (NIL {2}\nab) BODY[] {5}\nhello)\n* VANISHED 4\n$ OK done\n"
	run := func(script *script) (found, octets int, err error) {
		c, err := script.dialer().Dial(t.Context())
		if err != nil {
			return 0, 0, err
		}
		defer c.Close()
		s := imapclient.Search{Key: imapwire.SearchAnd{}}
		if err := c.Do(t.Context(), &s); err != nil {
			if s.Err == nil {
				t.Errorf("incomplete reply was taken for OK: %v", err)
			}
			return 0, 0, err
		}
		m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(7, 7), Items: "BODY[]"})
		for m.Next() {
			for i := m.Item(); i != nil; i = m.Item() {
				if i.Body != nil {
					b, _ := io.ReadAll(i.Body)
					octets += len(b)
				}
			}
		}
		if err = m.Close(); err != nil && m.Err == nil {
			t.Errorf("incomplete reply was taken for OK: %v", err)
		}
		return len(s.UIDs), octets, err
	}
	for i := 0; i <= len(greeting)+len(search)+len(fetch); i++ {
		part := func(s string) string {
			n := min(i, len(s))
			if i -= n; n < len(s) {
				return s[:n] + "\x00"
			}
			return s
		}
		at := i
		script := play(t, part(greeting), step{"UID SEARCH ALL", part(search)}, step{"UID FETCH 7 (BODY[])", part(fetch)})
		i = at
		found, octets, err := run(script)
		script.steps = nil
		whole := at == len(greeting)+len(search)+len(fetch)
		if whole && (found != 1 || octets != 5) || whole != (err == nil) {
			t.Fatalf("cut at %d: %d ranges, %d octets, %v", at, found, octets, err)
		}
	}
}

// TestSilence checks that the connection ends if no complete reply arrives within the response
// timeout.
func TestSilence(t *testing.T) {
	for name, say := range map[string]string{"nothing": "", "half an answer": "* SEARCH 1", "no tagged reply": "* SEARCH 1\n"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := dial(t, "", step{"UID SEARCH ALL", say})
				start := time.Now()
				err := ended[*imapclient.NetworkError](t, c, c.Do(t.Context(), &imapclient.Search{Key: imapwire.SearchAnd{}}))
				if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(start) != imapclient.DefaultTimeouts().Response {
					t.Errorf("%v after %v", err, time.Since(start))
				}
			})
		})
	}
}

// TestLoginMayTakeLonger checks the login timeout, which is longer because servers delay refusals.
func TestLoginMayTakeLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := play(t, "* OK [CAPABILITY IMAP4rev1] hi\n", step{`LOGIN "a" "b"`, ""}).dialer()
		d.Timeouts.Response, d.Timeouts.Login = time.Second, time.Minute
		c, err := d.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		ended[*imapclient.NetworkError](t, c, c.Login(t.Context(), imapclient.PasswordLogin("a", "b")))
		if time.Since(start) != time.Minute {
			t.Errorf("gave up after %v", time.Since(start))
		}
	})
}

// TestStuckServer checks the write timeout with a server that does not read.
func TestStuckServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := play(t, "* OK [CAPABILITY IMAP4rev1 LITERAL+] hi\n")
		c := s.dial()
		s.nc.Tap = nil
		s.nc.SetStuck(true)
		start := time.Now()
		body := strings.NewReader(strings.Repeat("x", 1<<20))
		err := c.Do(t.Context(), &imapclient.Append{Mailbox: "x", Messages: []imapclient.Message{{Size: 1 << 20, Body: body}}})
		if e := ended[*imapclient.NetworkError](t, c, err); e.Op != "write" || time.Since(start) != imapclient.DefaultTimeouts().Write {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

// TestContext checks that the connection ends with the context of any operation.
func TestContext(t *testing.T) {
	cause := errors.New("session ended")
	for name, run := range map[string]func(ctx context.Context, c *imapclient.Conn) error{
		"do": func(ctx context.Context, c *imapclient.Conn) error { return c.Do(ctx, &imapclient.Noop{}) },
		"fetch": func(ctx context.Context, c *imapclient.Conn) error {
			m := c.Fetch(ctx, imapclient.Fetch{UIDs: uids(1, 1), Items: "X"})
			for m.Next() {
			}
			return m.Close()
		},
		"idle": func(ctx context.Context, c *imapclient.Conn) error { return c.Idle(ctx, context.WithoutCancel(ctx)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := play(t, "* OK [CAPABILITY IMAP4rev1] hi\n")
				c := s.dial()
				s.nc.Tap = func([]byte) {}
				ctx, cancel := context.WithCancelCause(t.Context())
				time.AfterFunc(time.Second, func() { cancel(cause) })
				if err := ended[*imapclient.NetworkError](t, c, run(ctx, c)); !errors.Is(err, cause) {
					t.Error(err)
				}
			})
		})
	}
}

// TestContextEndedBefore checks that an ended context sends nothing and leaves the connection
// usable.
func TestContextEndedBefore(t *testing.T) {
	c := dial(t, "")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.Do(ctx, &imapclient.Noop{}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if err := c.Fetch(ctx, imapclient.Fetch{UIDs: uids(1, 1), Items: "X"}).Close(); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	usable(t, c)
}
