package imapclient_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

func TestSearchAll(t *testing.T) {
	const seen, draft = "UID SEARCH SEEN", "UID SEARCH DRAFT"
	for name, steps := range map[string][]step{
		"in turn":         {{seen, ""}, {draft, "* SEARCH 1 2\ns1 OK\n* SEARCH\ns2 OK\n"}},
		"delayed replies": {{seen, ""}, {draft, "* SEARCH 1 2\n* SEARCH\ns1 OK\ns2 OK\n"}},
		"no empty result": {{seen, ""}, {draft, "* SEARCH 1 2\ns1 OK\ns2 OK\n"}},
		"divided result": {
			{seen, ""}, {draft, "* SEARCH 1\n* SEARCH 2\ns1 OK\n* SEARCH\ns2 OK\n"},
			{seen, "* SEARCH 1\n* SEARCH 2\n$ OK\n"}, {draft, "* SEARCH\n$ OK\n"},
		},
	} {
		searches := []*imapclient.Search{{Key: imapwire.SearchFlag(imap.FlagSeen)}, {Key: imapwire.SearchFlag(imap.FlagDraft)}}
		if err := dial(t, "", steps...).SearchAll(t.Context(), searches); err != nil {
			t.Fatal(err)
		}
		same(t, name, searches[0].UIDs.String()+"; "+searches[1].UIDs.String(), "1:2; ")
	}
}

func TestResponsesFindTheirCommands(t *testing.T) {
	c := dial(t, "MOVE",
		step{`UID MOVE 1 "A"`, ""},
		step{`UID MOVE 2 "A"`, "* OK [COPYUID 7 2 12] x\n* OK [COPYUID 7 1 11] x\ns2 OK\ns1 OK\n"},
		step{`STATUS "A"`, ""},
		step{`STATUS "B"`, "* STATUS B (RECENT 2)\n* STATUS A (RECENT 1)\ns3 OK\ns4 OK\n"})
	first := imapclient.Copy{UIDs: uids(1, 1), Mailbox: "A", Move: true}
	second := imapclient.Copy{UIDs: uids(2, 2), Mailbox: "A", Move: true}
	do(t, c, &first, &second)
	same(t, "copies", []imap.UIDSet{first.Dest, second.Dest}, []imap.UIDSet{uids(11, 11), uids(12, 12)})

	var a, b strings.Builder
	status := func(name string, to io.Writer) *imapclient.Raw {
		return &imapclient.Raw{Command: "STATUS", Arguments: []imapwire.Value{{Form: imapwire.Name, Text: name}}, To: to, Local: strings.Clone}
	}
	do(t, c, status("A", &a), status("B", &b))
	if !strings.Contains(a.String(), "RECENT 1") || !strings.Contains(b.String(), "RECENT 2") {
		t.Errorf("A got %q, and B got %q", &a, &b)
	}
}

// A failingConn takes only its first write.
type failingConn struct {
	net.Conn
	hasWritten bool
}

func (c *failingConn) Write(p []byte) (int, error) {
	if c.hasWritten {
		return 0, io.ErrClosedPipe
	}
	c.hasWritten = true
	return c.Conn.Write(p)
}

func TestAcknowledgementOutlivesFailedWrite(t *testing.T) {
	const large = 100_000
	s := play(t, "* OK [CAPABILITY IMAP4rev1 LITERAL+] ready\n",
		step{`APPEND "A" {1+}`, ""}, step{"x", "$ OK\n"}, step{fmt.Sprintf(`APPEND "A" {%d+}`, large), "\x00"})
	d := s.dialer()
	d.Connect = func(context.Context, string, string) (net.Conn, error) { return &failingConn{Conn: s.nc}, nil }
	synctest.Test(t, func(t *testing.T) {
		c, err := d.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		upload := func(size int) *imapclient.Append {
			return &imapclient.Append{Mailbox: "A", Messages: []imapclient.Message{{Size: int64(size), Body: strings.NewReader(strings.Repeat("x", size)), NonSync: true}}}
		}
		first, second := upload(1), upload(large)
		ended[*imapclient.NetworkError](t, c, c.Do(t.Context(), first, second))
		if first.Err != nil || !errors.Is(second.Err, io.ErrClosedPipe) {
			t.Errorf("got %v and %v, want success and the write's error", first.Err, second.Err)
		}
	})
}

func TestRefusalBehindFailedSelectIsNoSymptom(t *testing.T) {
	for answer, want := range map[string]string{"$ NO gone\n": "SELECT", "* 0 EXISTS\n$ OK\n": "", "* 1 EXISTS\n$ OK\n": "UID FETCH"} {
		c := dial(t, "", step{`SELECT "A"`, answer}, step{"UID FETCH 1:* (UID)", "$ BAD no\n"})
		reported := ""
		c.Refused = func(e *imapclient.StatusError) { reported += e.Command }
		_ = c.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(1, 0), Items: "UID"}, &imapclient.Select{Mailbox: "A"}).Close()
		same(t, answer, reported, want)
	}
}
