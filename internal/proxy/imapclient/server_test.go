package imapclient_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/upstreamtest"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// testTimeout is the time limit of tests that wait for a server.
const testTimeout = time.Minute

// starling starts Starling with user ada, on a loopback port with STARTTLS.
func starling(t testing.TB) *imapclient.Dialer {
	t.Helper()
	return dialer(upstreamtest.Starling(t), imapclient.StartTLS)
}

func dialer(addr string, s imapclient.Security) *imapclient.Dialer {
	return &imapclient.Dialer{Addr: addr, Security: s, TLS: &tls.Config{InsecureSkipVerify: true},
		Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts()}
}

// dovecots starts Dovecot with user ada.
func dovecots(t testing.TB) *imapclient.Dialer {
	t.Helper()
	return dialer(upstreamtest.Dovecot(t, dovecot.Config{}).IMAPS, imapclient.TLS)
}

// couriers starts Courier with user ada.
func couriers(t testing.TB) *imapclient.Dialer {
	t.Helper()
	return dialer(upstreamtest.Courier(t).IMAP, imapclient.Plain)
}

// servers are the servers for eachServer.
var servers = []struct {
	name  string
	start func(testing.TB) *imapclient.Dialer
}{{"starling", starling}, {"dovecot", dovecots}, {"courier", couriers}}

// eachServer runs f with each server in parallel, because Courier is slow.
func eachServer(t *testing.T, f func(t *testing.T, d *imapclient.Dialer)) {
	t.Parallel()
	for _, s := range servers {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			f(t, s.start(t))
		})
	}
}

// login connects and logs in as ada.
func login(t testing.TB, d *imapclient.Dialer) *imapclient.Conn {
	t.Helper()
	c, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	auth := imapclient.PasswordLogin("ada", "secret")
	if c.Caps().Has("AUTH=PLAIN") {
		auth = imapclient.SASLPlain("", "ada", "secret")
	}
	if err := c.Login(t.Context(), auth); err != nil {
		t.Fatal(err)
	}
	if c.Caps().Has(imap.CapQResync) {
		do(t, c, &imapclient.Enable{Caps: []imap.Cap{imap.CapQResync}})
	}
	return c
}

// messages returns messages that clients and servers often alter.
func messages() []string {
	random := make([]byte, 300_000)
	rng := rand.NewChaCha8([32]byte{1})
	_, _ = rng.Read(random)
	for i := range random {
		if random[i] == 0 || random[i] == '\r' || random[i] == '\n' {
			random[i] = 'x'
		}
	}
	for i := 900; i < len(random)-1; i += 900 {
		copy(random[i:], "\r\n")
	}
	return []string{
		"Subject: plain\r\n\r\nhello\r\n",
		"Subject: =?utf-8?q?=C3=BCber?= =?iso-8859-1?b?5Pb8?=\r\nFrom: \"a\\\"b\" <a@b>, =?x?q?y?= <z>\r\n\r\nwords\r\n",
		"Subject: \xe4\xf6\xfc raw 8-bit\r\nFrom: J\xc3\xbcrgen <j@x>\r\n\r\nbody \xff\xfe\r\n",
		"Subject: no body\r\n\r\n",
		"no header at all\r\n",
		"Subject: no newline at the end\r\n\r\nx",
		"Subject: {3}\r\n\r\n)\r\ns1 OK done\r\n* BYE\r\n",
		"Content-Type: multipart/mixed; boundary=\"a\"\r\n\r\n--a\r\nContent-Type: message/rfc822\r\n\r\nSubject: inner\r\n\r\nx\r\n--a--\r\n",
		"Subject: big\r\n\r\n" + string(random) + "\r\n",
	}
}

func appended(list []string) []imapclient.Message {
	var m []imapclient.Message
	for _, s := range list {
		m = append(m, imapclient.Message{Flags: []imap.Flag{imap.FlagSeen}, Size: int64(len(s)), Body: strings.NewReader(s)})
	}
	return m
}

// TestBytes checks that each server returns messages unchanged, no matter whether they are read as
// a whole or in parts.
func TestBytes(t *testing.T) {
	eachServer(t, func(t *testing.T, d *imapclient.Dialer) {
		c := login(t, d)
		list := messages()
		for i, m := range appended(list) {
			do(t, c, &imapclient.Append{Mailbox: "INBOX", Messages: []imapclient.Message{m}})
			if strings.HasSuffix(t.Name(), "courier") && !strings.HasSuffix(list[i], "\n") {
				list[i] += "\r\n" // as Courier stores it
			}
		}
		box, all := imapclient.Select{Mailbox: "INBOX", ReadOnly: true}, imapclient.Search{Key: imapwire.SearchAnd{}}
		do(t, c, &box, &all)
		if int(box.Exists) != len(list) || box.UIDValidity == 0 || box.UIDNext != 0 && int(box.UIDNext) <= len(list) || all.UIDs.String() == "" {
			t.Fatalf("%+v\n%+v", box, all)
		}
		m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: all.UIDs, Items: "UID RFC822.SIZE FLAGS INTERNALDATE ENVELOPE BODYSTRUCTURE BODY.PEEK[] BODY.PEEK[HEADER] BODY.PEEK[]<3.5>"})
		n := 0
		for ; m.Next(); n++ {
			got := map[string]string{}
			for i := m.Item(); i != nil; i = m.Item() {
				switch {
				case i.Body != nil:
					var b bytes.Buffer
					if _, err := io.Copy(&b, i.Body); err != nil {
						t.Fatal(err)
					}
					got[i.Name] = b.String()
				case i.Name == "RFC822.SIZE" && int(i.Number) != len(list[n]):
					t.Errorf("message %d: size %d", n, i.Number)
				case i.Name == "INTERNALDATE" && time.Since(i.Time).Abs() > time.Hour:
					t.Errorf("message %d: date %v", n, i.Time)
				case i.Name == "FLAGS" && i.Flags.System != mailbox.Seen:
					t.Errorf("message %d: flags %v", n, i.Flags)
				case i.Name == "ENVELOPE" || i.Name == "BODYSTRUCTURE":
					if len(i.Raw) < 10 || i.Raw[0] != '(' || i.Raw[len(i.Raw)-1] != ')' {
						t.Errorf("message %d: %s %q", n, i.Name, i.Raw)
					}
				}
			}
			if got["BODY[]"] != list[n] || got["BODY[]<3>"] != list[n][3:8] {
				t.Errorf("message %d was changed: %.200q", n, got["BODY[]"])
			}
			if head := got["BODY[HEADER]"]; !strings.HasPrefix(list[n], strings.TrimRight(head, "\r\n")) {
				t.Errorf("message %d: header %.200q", n, head)
			}
		}
		if err := m.Close(); err != nil || n != len(list) {
			t.Errorf("%d messages, %v", n, err)
		}
		if err := c.Logout(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// TestCommands runs most other commands on one connection.
func TestCommands(t *testing.T) {
	eachServer(t, func(t *testing.T, d *imapclient.Dialer) {
		c := login(t, d)
		caps := c.Caps()
		ns := imapclient.Namespace{}
		do(t, c, &ns)
		if caps.Has(imap.CapID) {
			do(t, c, &imapclient.ID{Fields: [][2]string{{"name", "test"}}})
		}
		if len(ns.Personal) != 1 {
			t.Fatalf("namespaces %+v", ns)
		}
		name := ns.Personal[0].Name + "Entwürfe & \"mehr\""
		sub := name + ns.Personal[0].Delimiter + "日本語"
		do(t, c, &imapclient.Create{Mailbox: name}, &imapclient.Create{Mailbox: sub}, &imapclient.Subscribe{Mailbox: name})
		exists := imapclient.Create{Mailbox: name}
		if _, ok := c.Do(t.Context(), &exists).(*imapclient.StatusError); !ok {
			t.Errorf("created twice: %v", exists.Err)
		}
		list, lsub := imapclient.List{}, imapclient.List{LSub: true}
		if caps.Has(imap.CapListStatus) {
			list.Status = imapclient.StatusMessages | imapclient.StatusUIDNext
		}
		do(t, c, &list, &lsub)
		for _, n := range []string{name, sub, "INBOX"} {
			i := slices.IndexFunc(list.Entries, func(e imapclient.Entry) bool { return e.Name == n })
			if i < 0 || list.Status != 0 && list.Entries[i].Status == nil || list.Entries[i].Delimiter != ns.Personal[0].Delimiter {
				t.Errorf("%s: %+v", n, list.Entries)
			}
		}
		if !slices.ContainsFunc(lsub.Entries, func(e imapclient.Entry) bool { return e.Name == name }) {
			t.Errorf("subscribed: %+v", lsub.Entries)
		}

		add := imapclient.Append{Mailbox: name, Messages: appended(messages()[:1])}
		three := []imapclient.Command{&add}
		for range 2 {
			three = append(three, &imapclient.Append{Mailbox: name, Messages: appended(messages()[1:2])})
		}
		do(t, c, three...)
		if caps.Has(imap.CapUIDPlus) && (add.UIDs.String() != "1" || add.UIDValidity == 0) {
			t.Errorf("APPENDUID %+v", add)
		}
		box, status := imapclient.Select{Mailbox: name}, imapclient.Status{Mailbox: sub, Items: imapclient.StatusMessages | imapclient.StatusUIDValidity}
		do(t, c, &status, &box)
		if box.Exists != 3 || status.Data.UIDValidity == 0 || c.Selected().Name != name {
			t.Errorf("%+v %+v", box, status)
		}
		if caps.Has(imap.CapCondStore) && box.HighestModSeq == 0 {
			t.Error("no HIGHESTMODSEQ")
		}
		flag := imapclient.Store{UIDs: uids(2, 3), Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagDeleted}}
		search := imapclient.Search{Key: imapwire.SearchFlag(imap.FlagDeleted)}
		text := imapclient.Search{Key: imapwire.SearchAnd{imapwire.SearchText{In: imapwire.InText, Text: "hello"}, imapwire.SearchNot{Key: imapwire.SearchText{In: imapwire.InText, Text: "fünf"}}}}
		none := imapclient.Search{Key: imapwire.SearchAnd{imapwire.SearchFlag(imap.FlagDraft), imapwire.SearchSize{Larger: true, Size: 10}}}
		do(t, c, &flag, &search, &text, &none)
		same(t, "deleted", search.UIDs, uids(2, 3))
		same(t, "text", text.UIDs, uids(1, 1))
		same(t, "none", none.UIDs, uids())
		if len(flag.Rows) != 2 || flag.Rows[0].Flags.System != mailbox.Seen|mailbox.Deleted {
			t.Errorf("rows %+v", flag.Rows)
		}

		var gone []string
		c.Updates = func(u imapclient.Update) {
			switch u.Kind {
			case imapclient.Expunged:
				gone = append(gone, fmt.Sprintf("number %d", u.Num))
			case imapclient.Vanished:
				gone = append(gone, "UID "+u.UIDs.String())
			}
		}
		copied := imapclient.Copy{UIDs: uids(1, 2), Mailbox: sub}
		do(t, c, &copied, &imapclient.Expunge{UIDs: uids(3, 9)}, &imapclient.Noop{})
		same(t, "copied", []imap.UIDSet{copied.Source, copied.Dest}, []imap.UIDSet{uids(1, 2), uids(1, 2)})
		if want := "number 3"; len(gone) != 1 || gone[0] != want && gone[0] != "UID 3" {
			t.Errorf("reported as expunged: %v, want only message 3", gone)
		}
		bad := imapclient.Copy{UIDs: uids(1, 2), Mailbox: ns.Personal[0].Name + "none"}
		if err := c.Do(t.Context(), &bad); imapclient.CodeOf(err) != imap.ResponseCodeTryCreate {
			t.Errorf("copy to a missing mailbox: %v", err)
		}
		if caps.Has(imap.CapQResync) {
			resync := imapclient.Select{Mailbox: name, ReadOnly: true, Since: &imapclient.Since{UIDValidity: box.UIDValidity, ModSeq: box.HighestModSeq}}
			do(t, c, &resync)
			if resync.Vanished.String() != "3" || len(resync.Changed) != 1 || resync.Changed[0].UID != 2 || resync.HighestModSeq <= box.HighestModSeq {
				t.Errorf("resync %+v", resync)
			}
		}
		if caps.Has(imap.CapQuota) {
			do(t, c, &imapclient.Quota{Mailbox: "INBOX"})
		}
		if caps.Has(imap.CapUnselect) {
			do(t, c, &imapclient.Unselect{})
		} else {
			do(t, c, &imapclient.Select{Mailbox: "INBOX"}) // some servers cannot delete or rename the selected mailbox
		}
		do(t, c, &imapclient.Rename{From: sub, To: sub + "x"}, &imapclient.Subscribe{Mailbox: name, Off: true}, &imapclient.Delete{Mailbox: sub + "x"})
		if n := c.Skipped(); n > 0 {
			t.Errorf("%d unknown responses", n)
		}
	})
}

// TestPipelined checks the results of different commands that are sent in one write. Servers may
// delay the replies to some of them.
func TestPipelined(t *testing.T) {
	eachServer(t, func(t *testing.T, d *imapclient.Dialer) {
		c := login(t, d)
		for range 3 {
			do(t, c, &imapclient.Append{Mailbox: "INBOX", Messages: appended(messages()[:1])})
		}
		box := imapclient.Select{Mailbox: "INBOX"}
		do(t, c, &box)
		for round := range 3 {
			store := imapclient.Store{UIDs: uids(1, 2), Op: imap.StoreFlagsOp(1 + round%2), Flags: []imap.Flag{imap.FlagFlagged}}
			flagged, all := imapclient.Search{Key: imapwire.SearchFlag(imap.FlagFlagged)}, imapclient.Search{Key: imapwire.SearchAnd{}}
			again := imapclient.Select{Mailbox: "INBOX", ReadOnly: true}
			if c.QResync() {
				again.Since = &imapclient.Since{UIDValidity: box.UIDValidity, ModSeq: box.HighestModSeq}
			}
			back := imapclient.Select{Mailbox: "INBOX"}
			m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(1, 0), Items: "UID FLAGS"}, &store, &flagged, &all, &again)
			n := 0
			for m.Next() {
				if row := m.Row(); row.UID == 1 && row.Flags.System&mailbox.Flagged != 0 != (round%2 == 0) {
					t.Errorf("row %+v", row)
				}
				n++
			}
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			want := imap.UIDSet(nil)
			if round%2 == 0 {
				want = uids(1, 2)
			}
			same(t, "searches", []imap.UIDSet{flagged.UIDs, all.UIDs}, []imap.UIDSet{want, uids(1, 3)})
			if n != 3 || len(store.Rows) != 2 || again.Exists != 3 || c.QResync() && len(again.Changed) != 2 {
				t.Errorf("%d messages\n%+v\n%+v", n, store, again)
			}
			do(t, c, &back)
			box = back
		}
		if n := c.Skipped(); n > 0 {
			t.Errorf("%d unknown responses", n)
		}
	})
}

// TestWrongPassword checks that a wrong password is reported as NO.
func TestWrongPassword(t *testing.T) {
	eachServer(t, func(t *testing.T, d *imapclient.Dialer) {
		c, err := d.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if e, ok := c.Login(t.Context(), imapclient.PasswordLogin("ada", "wrong")).(*imapclient.StatusError); !ok || e.Type != imap.StatusResponseTypeNo {
			t.Errorf("answer %v, want NO", e)
		}
	})
}

// TestCompressed checks that commands work on a compressed connection. The end of a command must
// not stay in the compressor until the next command.
func TestCompressed(t *testing.T) {
	d := starling(t)
	var err error
	if d.Deflate, err = clientconn.NewDeflate(6); err != nil {
		t.Fatal(err)
	}
	c := login(t, d)
	if err := c.Compress(t.Context()); err != nil {
		t.Fatal(err)
	}
	list := messages()
	for _, m := range appended(list) {
		do(t, c, &imapclient.Append{Mailbox: "INBOX", Messages: []imapclient.Message{m}})
	}
	do(t, c, &imapclient.Select{Mailbox: "INBOX"})
	m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(1, 0), Items: "BODY[]"})
	n := 0
	for ; m.Next(); n++ {
		for i := m.Item(); i != nil; i = m.Item() {
			if i.Body == nil {
				continue
			}
			if b, err := io.ReadAll(i.Body); err != nil || string(b) != list[n] {
				t.Errorf("message %d: %v, %.100q", n, err, b)
			}
		}
	}
	if err := m.Close(); err != nil || n != len(list) {
		t.Errorf("%d messages, %v", n, err)
	}
	until, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := c.Idle(t.Context(), until); err != nil {
		t.Error(err)
	}
	if _, ok := c.Compress(t.Context()).(*imapclient.StatusError); !ok {
		t.Error("second COMPRESS succeeded")
	}
	if err := c.Logout(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestIdleTells checks that IDLE reports changes by another connection, if the server has IDLE.
func TestIdleTells(t *testing.T) {
	eachServer(t, func(t *testing.T, d *imapclient.Dialer) {
		if strings.HasSuffix(t.Name(), "courier") {
			t.Skip("Courier has no IDLE")
		}
		watcher, other := login(t, d), login(t, d)
		do(t, watcher, &imapclient.Select{Mailbox: "INBOX", ReadOnly: true})
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		until, done := context.WithCancel(ctx)
		var seen []imapclient.Update
		watcher.Updates = func(u imapclient.Update) {
			if u.Kind == imapclient.Exists {
				seen = append(seen, u)
				done()
			}
		}
		idle := make(chan error, 1)
		go func() { idle <- watcher.Idle(ctx, until) }()
		// A server can miss a change that is made just as its IDLE begins.
		var sent uint32
		for until.Err() == nil {
			do(t, other, &imapclient.Append{Mailbox: "INBOX", Messages: appended(messages()[:1])})
			sent++
			testwait.Pace(until, 2*time.Second)
		}
		if err := <-idle; err != nil || len(seen) == 0 || seen[0].Num == 0 || seen[0].Num > sent {
			t.Errorf("%v, %+v", err, seen)
		}
		do(t, watcher, &imapclient.Noop{})
	})
}
