package imapclient_test

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// FuzzResponses answers any command with arbitrary octets. The client must not panic or hang, its
// sets must be sorted, and its memory bounded.
func FuzzResponses(f *testing.F) {
	for _, s := range []string{
		"* OK [CAPABILITY IMAP4rev1 ESEARCH LITERAL+] hi\r\n* SEARCH 1 2 3\r\ns1 OK done\r\n",
		"* OK [CAPABILITY IMAP4rev1] hi\r\n* ESEARCH (TAG \"s1\") UID ALL 1:3,9 MODSEQ 4\r\ns1 OK [HIGHESTMODSEQ 3] done\r\n",
		"* OK [CAPABILITY IMAP4rev1] hi\r\n* VANISHED (EARLIER) 1,3:5\r\n* 1 FETCH (UID 2 FLAGS (\\Seen a) MODSEQ (3))\r\n* OK [CLOSED] x\r\n* OK [PERMANENTFLAGS (\\*)] y\r\ns1 OK [READ-ONLY] done\r\n",
		"* OK [CAPABILITY IMAP4rev1] hi\r\n* 1 FETCH (UID 2 BODY[1]<0> {3}\r\nabc ENVELOPE (NIL \"a\" {1}\r\nx (())) INTERNALDATE \"x\")\r\ns1 OK done\r\n",
		"* OK [CAPABILITY IMAP4rev1] hi\r\n* LIST (\\Sent) \"/\" &APw- (\"X\" (\"y\"))\r\n* STATUS &APw- (MESSAGES 3 X (y))\r\n* NAMESPACE ((\"\" \"/\")) NIL NIL\r\n* QUOTA \"\" (STORAGE 1 2)\r\n* ID (\"a\" NIL)\r\ns1 OK done\r\n",
		"* OK [CAPABILITY IMAP4rev1] hi\r\n+ go\r\n* XYZ {3}\r\nabc\r\n* BYE x\r\ns1 NO [TRYCREATE] no\r\n",
		"* OK [CAPABILITY IMAP4rev1] hi\r\ns1 OK [COPYUID 1 3,1:2 4:5,9] x\r\n",
		"* OK [CAPABILITY IMAP4rev1] hi\r\ns1 OK\r\n* STATUS {2}\r\nä (UNSEEN 1)\r\ns2 OK\r\ns3 OK\r\n* STATUS y (UIDNEXT 2)\r\n* LIST () \"/\" z\r\ns4 OK\r\n",
	} {
		for kind := range byte(13) {
			f.Add(kind, []byte(s))
		}
	}
	f.Fuzz(func(t *testing.T, kind byte, answers []byte) {
		nc := imaptest.NewConn()
		nc.Tap = func([]byte) {}
		nc.Send(string(answers))
		nc.HangUp()
		limits := imapclient.Limits{Response: 64 << 10, Value: 4 << 10, Memory: 16 << 10, Depth: 20, Items: 50, Skip: 64 << 10}
		d := imapclient.Dialer{Security: imapclient.Plain, Limits: limits,
			Connect: func(context.Context, string, string) (net.Conn, error) { return nc, nil }}
		c, err := d.Dial(t.Context())
		if err != nil {
			return
		}
		defer c.Close()
		c.Updates = func(u imapclient.Update) { ascending(t, u.UIDs) }
		search, box := imapclient.Search{Key: imapwire.SearchAnd{}}, imapclient.Select{Mailbox: "x", Since: &imapclient.Since{UIDValidity: 1, ModSeq: 1}}
		list, copied := imapclient.List{Status: imapclient.StatusMessages}, imapclient.Copy{UIDs: uids(1, 9), Mailbox: "ü"}
		switch kind % 13 {
		case 0:
			err = c.Do(t.Context(), &search)
		case 1:
			err = c.Do(t.Context(), &box)
		case 2:
			err = c.Do(t.Context(), &list)
		case 3:
			err = c.Do(t.Context(), &copied)
		case 4:
			err = c.Do(t.Context(), &imapclient.Namespace{}, &imapclient.Quota{Mailbox: "x"}, &imapclient.ID{})
		case 5:
			err = c.Do(t.Context(), &imapclient.Store{UIDs: uids(1, 1)}, &imapclient.Status{Mailbox: "x"}, &imapclient.Create{})
		case 6:
			err = c.Do(t.Context(), &imapclient.Append{Mailbox: "x", Messages: []imapclient.Message{{}}})
		case 7:
			err = c.Idle(t.Context(), t.Context())
		case 8:
			err = c.Login(t.Context(), imapclient.SASLPlain("", "a", "ü"))
		case 9:
			err = c.Login(t.Context(), imapclient.PasswordLogin("a", "ü"))
		case 12:
			err = c.Do(t.Context(), &imapclient.Notify{}, &imapclient.Status{Mailbox: "x"}, &list, &imapclient.Noop{})
		default:
			err = fetchAll(c, kind%13 == 10)
		}
		if c.Err() == nil {
			ascending(t, search.UIDs)
			ascending(t, box.Vanished)
		}
		if n := len(box.Changed); n > limits.Memory/40 {
			t.Errorf("%d rows were kept, more than the memory limit allows", n)
		}
		if n := len(list.Entries); n > limits.Memory/90 {
			t.Errorf("%d names were kept, more than the memory limit allows", n)
		}
		if _, ok := err.(*imapclient.StatusError); err != nil && !ok && c.Err() == nil {
			t.Errorf("connection still open after %v", err)
		}
	})
}

func fetchAll(c *imapclient.Conn, read bool) error {
	m := c.Fetch(context.Background(), imapclient.Fetch{UIDs: uids(1, 0), Items: "X"})
	for m.Next() {
		for i := m.Item(); read && i != nil; i = m.Item() {
			if i.Body != nil {
				_, _ = io.Copy(io.Discard, i.Body)
			}
		}
	}
	return m.Close()
}

// ascending fails unless the set is sorted and without overlaps.
func ascending(t *testing.T, set imap.UIDSet) {
	t.Helper()
	for i, r := range set {
		if r.Start == 0 || r.Stop < r.Start || i > 0 && r.Start <= set[i-1].Stop {
			t.Fatalf("set %v is not ascending at %d", set, i)
		}
	}
}
