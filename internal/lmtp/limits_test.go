package lmtp

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// TestRoomInSpool: beside another message, a message fits up to the last byte. One that needs no file
// always fits, and a refused one leaves nothing behind.
func TestRoomInSpool(t *testing.T) {
	p := spooler{dir: t.TempDir(), maxMessage: spoolMemory + 20, total: 10}
	receive := func(inFile int) (*spooled, error) {
		return p.receive(strings.NewReader(strings.Repeat("x", spoolMemory+inFile)))
	}
	if _, err := receive(21); mailbox.KindOf(err) != mailbox.TooBig {
		t.Fatal(err)
	}
	for sizes, fits := range map[[2]int]bool{{1, 9}: true, {1, 10}: false, {10, 1}: false, {20, 0}: true} {
		first, err := receive(sizes[0])
		if err != nil {
			t.Fatal(err)
		}
		second, err := receive(sizes[1])
		if (err == nil) != fits {
			t.Errorf("%v bytes in files: %v", sizes, err)
		}
		if err == nil {
			second.Close()
		}
		first.Close()
		if p.used != 0 {
			t.Errorf("%v bytes in files: %d count as used afterwards", sizes, p.used)
		}
	}
}

// TestSilentBackend: at each step the sender waits for the timeout, but only for a second after the delivery.
func TestSilentBackend(t *testing.T) {
	replies := []string{"220 x", "250 LHLO", "250 MAIL", "250 RCPT", "354 DATA", "250 saved"}
	names, err := auth.NewNormalizer(auth.NameOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for count := range len(replies) + 1 {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			go replyAndFallSilent(far, replies[:count])
			route := &Route{Address: "backend", Dial: func(context.Context) (net.Conn, string, error) { return near, "", nil }}
			s := New(Options{
				Store: onlyBob{newFakeStore()},
				Names: names,
				Route: func(context.Context, string) (*Route, error) { return route, nil },
			})
			start := time.Now()
			err := s.Deliver(t.Context(), "alice@example.org", "", strings.NewReader(testMail))
			wantTime, wantKind := 5*time.Minute, mailbox.Unavailable
			if count == len(replies) {
				wantTime, wantKind = time.Second, mailbox.KindOf(nil)
			}
			if took := time.Since(start); took != wantTime || mailbox.KindOf(err) != wantKind {
				t.Errorf("with %d replies: %v after %v", count, err, took)
			}
		})
	}
}

func replyAndFallSilent(c net.Conn, replies []string) {
	r := bufio.NewReader(c)
	for _, reply := range replies {
		io.WriteString(c, reply+"\r\n")
		if strings.HasPrefix(reply, "354") {
			io.Copy(io.Discard, dataReader(r))
		} else {
			r.ReadString('\n')
		}
	}
	io.Copy(io.Discard, r)
}

// TestRangeOfRefusals: only the codes 400 to 599 of a backend reach the sender.
func TestRangeOfRefusals(t *testing.T) {
	for reply, want := range map[string]string{"399": "451", "400": "400", "599": "599", "600": "451"} {
		far := script(t, nil, map[string]string{"RCPT": reply + " no", "LHLO": "250-x\n250 SMTPUTF8"})
		s := forwardingTo(t, Route{Address: far.address})
		if got := entrances["Deliver"](t, s, "alice"); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q", reply, got)
		}
		if got := far.received(); !strings.Contains(got, "MAIL FROM:<>\r\n") {
			t.Errorf("the sender has asked for no extension, but the backend got %q", got)
		}
	}
}

// TestFormsOfReceived: RFC 5321 §4.4 and §4.1.3.
func TestFormsOfReceived(t *testing.T) {
	peer := func(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip)} }
	for want, envelope := range map[string]trace{
		"by mx":                                {utf8: true},
		"from a ([127.0.0.1]) by mx with LMTP": {helo: "a", peer: peer("127.0.0.1")},
		"from a?b? ([IPv6:::1]) by mx with UTF8LMTP": {helo: "a;b\x00", peer: peer("::1"), utf8: true},
	} {
		envelope.host = "mx"
		got := strings.Join(strings.Fields(envelope.received("")), " ")
		if !strings.HasPrefix(got, "Received: "+want+" id ") {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
