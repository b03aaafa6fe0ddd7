package tracing_test

import (
	"fmt"
	"strings"
	"testing"
	"unicode"

	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
	"github.com/starling-mail/starling/internal/telemetry/tracing/tracingtest"
)

// marker is in each part of each secret. No line of a trace may have it.
const marker = "zqzq"

// An exchange is a command with its responses. Its steps alternate: bytes from the client, bytes from
// the server. In a step, $ is a secret, " a quote, and # a literal with the secret.
type exchange []string

var exchanges = map[tracing.Protocol][]exchange{
	tracing.IMAP: {
		{"a LOGIN alice $\r\n", "a NO wrong\r\n"},
		{"a LOGIN \"alice\" \"$\"\r\n", "a OK\r\n"},
		{"a LOGIN {5+}\r\nalice #\r\n", "a OK\r\n"},
		{"a login alice \"$\r\n", "a BAD quote\r\n"},
		{"LOGIN alice $\r\n", "LOGIN BAD unknown\r\n"},
		{"a  LOGIN alice $\r\n", "a BAD no name\r\n"},
		{"a LOGIN\talice\t$\n", "a BAD syntax\r\n"},
		{"a LOGN alice #\r\n", "a BAD unknown\r\n"},
		{"a AUTHENTICATE XOAUTH2 $\r\n", "+ $\r\n", "$\r\n", "a NO wrong\r\n"},
		{"a GENURLAUTH \"$\" INTERNAL\r\n", "* GENURLAUTH #\r\na OK\r\n"},
		{"a URLFETCH #\r\n", "* URLFETCH \"$\" NIL\r\na OK\r\n"},
		{"a APPEND x CATENATE (TEXT {2+}\r\nhi URL # URL \"$\")\r\n", "a OK\r\n"},
		{"a XAPPLEPUSHSERVICE aps-device-token #\r\n", "a OK\r\n"},
		{"a APPEND x {4+}\r\nhi\r\n\r\n", "a OK\r\n"},
		{"a FETCH 1 BODY[]\r\n", "* 1 FETCH (BODY[] {4}\r\nhi\r\n)\r\na OK\r\n"},
	},
	tracing.POP3: {
		{"USER alice\r\nPASS $\r\n", "+OK\r\n-ERR wrong\r\n"},
		{"APOP alice $\r\n", "-ERR no\r\n"},
		{"AUTH PLAIN $\r\n", "+OK\r\n"},
		{"auth login\r\n", "+ $\r\n", "$\r\n", "+OK\r\n"},
		{"AUTH PLAIN\r\n$\r\n", "-ERR no\r\n-ERR no\r\n"},
		{"STAT\rPASS $\r\n", "-ERR no\r\n"},
		{"RETR 1\r\n", "+OK\r\nTo: x\r\n\r\n..\r\n.\r\n"},
	},
	tracing.ManageSieve: {
		{"AUTHENTICATE \"PLAIN\" \"$\"\r\n", "OK (SASL \"$\")\r\n"},
		{"Authenticate {5+}\r\nPLAIN #\r\n", "NO\r\n"},
		{"AUTHENTICATE \"LOGIN\"\r\n", "#\r\n", "#\r\n", "\"$\"\r\n", "\"$\"\r\n", "OK\r\n"},
		{"AUTHENTICATE \"PLAIN\"\r\n#\r\n", "NO\r\nNO\r\n"},
		{"PUTSCRIPT \"a\" {7+}\r\nkeep;\r\n\r\n", "OK\r\n"},
	},
	tracing.Submission: {
		{"AUTH PLAIN $\r\n", "235 ok\r\n"},
		{"AUTH LOGIN\r\n", "334 $\r\n", "$\r\n", "535 wrong\r\n"},
		{"AUTH PLAIN\r\n$\r\n", "503 no\r\n500 no\r\n"},
		{"DATA\r\nAUTH PLAIN $\r\n", "503 no\r\n503 no\r\n"},
		{"BURL $ LAST\r\n", "250 ok\r\n"},
		{"DATA\r\n", "354 go\r\n", "hi\r\n.\r\n", "250 ok\r\n"},
		{"BDAT 2 LAST\r\nhi", "250 ok\r\n"},
	},
}

var protocols = []tracing.Protocol{tracing.IMAP, tracing.POP3, tracing.ManageSieve, tracing.Submission}

// A session is a sequence of exchanges on one connection.
type session struct {
	protocol  tracing.Protocol
	exchanges []exchange
	secret    string
	loginAt   int // number of exchanges before the login
	missed    int // number of bytes that pass before the trace starts
}

// trace plays the session. split returns the size of the next piece of some bytes, at least 1.
func (s session) trace(t tracingtest.T, split func() int) string {
	hub := tracingtest.NewHub()
	c := newClient(hub, s.protocol)
	// Only literals can have line ends.
	inLine := strings.NewReplacer("\r", "", "\n", "", "{", "").Replace(s.secret)
	fill := strings.NewReplacer("$", inLine, "#", fmt.Sprintf("{%d+}\r\n%s", len(s.secret), s.secret))
	var recording *tracingtest.Recording
	missed := s.missed
	startIfDue := func() {
		if missed == 0 && recording == nil {
			recording = tracingtest.Start(t, hub, everybody(true))
		}
	}
	for i, e := range s.exchanges {
		if i == s.loginAt {
			c.logIn("alice")
		}
		startIfDue()
		c.tap().Resume(tracing.Command, tracing.Response)
		if s.protocol == tracing.IMAP {
			c.tap().BeginCommand()
		}
		for j, step := range e {
			for data := []byte(fill.Replace(step)); len(data) > 0; {
				startIfDue()
				n := min(split(), len(data))
				if missed > 0 {
					n = min(n, missed)
					missed -= n
				}
				if j%2 == 0 {
					c.tap().Commands(data[:n])
				} else {
					c.tap().Responses(data[:n])
				}
				data = data[n:]
			}
		}
	}
	if recording == nil {
		return ""
	}
	return recording.Stop()
}

// check plays a session in pieces and as a whole. Both traces must be the same, and harmless.
func (s session) check(t tracingtest.T, split func() int) {
	trace := s.trace(t, split)
	tracingtest.Hides(t, trace, marker)
	if strings.ContainsFunc(trace, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) {
		t.Fatalf("the trace has a control character: %q", trace)
	}
	whole := s.trace(t, func() int { return 1 << 20 })
	if trace != whole {
		t.Fatalf("in pieces the trace is\n%s\nand as a whole\n%s", trace, whole)
	}
}

// TestNoSecretInAnyTrace: a trace shows no part of a secret, for any secret, any split of the bytes
// and any start of the trace.
func TestNoSecretInAnyTrace(t *testing.T) {
	separators := rapid.SampledFrom([]string{"", " ", "\"", "\\", "\r\n", "\n", "\r", " NOOP\r\n", "{3}\r\n", "\r\n.\r\n", "\x1b", "\u202e", "\xff", strings.Repeat("y", 5000)})
	for _, protocol := range protocols {
		t.Run(string(protocol), rapid.MakeCheck(func(t *rapid.T) {
			s := session{
				protocol:  protocol,
				exchanges: rapid.SliceOfN(rapid.SampledFrom(exchanges[protocol]), 1, 8).Draw(t, "exchanges"),
				secret:    marker + strings.Join(rapid.SliceOfN(separators, 0, 3).Draw(t, "separators"), marker) + marker,
				loginAt:   rapid.IntRange(0, 8).Draw(t, "loginAt"),
				missed:    rapid.IntRange(0, 120).Draw(t, "missed"),
			}
			s.check(t, cycle(rapid.SliceOfN(rapid.Byte(), 1, 10).Draw(t, "pieces")))
		}))
	}
}

// cycle returns sizes from 1 to 256.
func cycle(sizes []byte) func() int {
	i := 0
	return func() int {
		i++
		return int(sizes[i%len(sizes)]) + 1
	}
}

// FuzzSecrets is TestNoSecretInAnyTrace with any bytes in the secret.
func FuzzSecrets(f *testing.F) {
	for i, protocol := range protocols {
		for j := range exchanges[protocol] {
			f.Add(uint8(i), []byte{byte(j), 0, byte(j)}, " \"\r\nb NOOP\r\n", uint8(1), uint8(j), []byte{0, 2})
		}
	}
	f.Fuzz(func(t *testing.T, protocol uint8, choices []byte, inside string, loginAt, missed uint8, pieces []byte) {
		s := session{protocol: protocols[int(protocol)%len(protocols)], secret: marker + inside + marker, loginAt: int(loginAt), missed: int(missed)}
		for _, choice := range choices {
			list := exchanges[s.protocol]
			s.exchanges = append(s.exchanges, list[int(choice)%len(list)])
		}
		s.check(t, cycle(append(pieces, 0)))
	})
}

// FuzzGrammars: no bytes make a Tap panic, or bring a control character into a trace.
func FuzzGrammars(f *testing.F) {
	for i, protocol := range protocols {
		for _, e := range exchanges[protocol] {
			f.Add(uint8(i), "> "+e[0]+"login\n< "+e[1]+"> "+e[0])
		}
	}
	f.Fuzz(func(t *testing.T, protocol uint8, conversation string) {
		trace := converse(t, protocols[int(protocol)%len(protocols)], true, conversation)
		if strings.ContainsFunc(trace, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) {
			t.Fatalf("the trace has a control character: %q", trace)
		}
	})
}

func TestPrintable(t *testing.T) {
	const want = `Grüße\x09\x1b[2J\x7f\u0085\u009b\x9b\u202e\u2066\u2028\U000e0001`
	got := tracing.Printable("Grüße\t\x1b[2J\x7f\u0085\u009b\x9b\u202e\u2066\u2028\U000e0001")
	if got != want || tracing.Printable(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
