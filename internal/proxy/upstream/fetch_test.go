package upstream

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A reader reads a mailbox through a fetcher.
type reader struct {
	fetcher
	t    testing.TB
	gone []mailbox.EventKind
}

// inbox is the ID of INBOX.
var inbox = mailbox.ID{1}

// readOn returns a reader of ada's INBOX on a server.
func readOn(t testing.TB, d *imapclient.Dialer) *reader {
	t.Helper()
	s := connpool.New(connpool.DefaultOptions(d))
	t.Cleanup(s.Close)
	a, err := s.Login(t.Context(), "ada", adaLogin)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Release)
	session := connpool.Session{Credential: a.CredentialOf(adaLogin)}
	r := &reader{t: t}
	uv := uint32(7)
	if d.Connect == nil {
		sel := imapclient.Select{Mailbox: "INBOX", ReadOnly: true}
		if err := session.Run(t.Context(), connpool.Need{}, func(c *imapclient.Conn) error { return c.Do(t.Context(), &sel) }); err != nil {
			t.Fatal(err)
		}
		uv = sel.UIDValidity
	}
	p := readTarget{
		session: session,
		want:    wantedMailbox{name: "INBOX", uidValidity: uv, readOnly: true},
		noteUse: func(*imapclient.Conn) {},
		gone:    func(k mailbox.EventKind) { r.gone = append(r.gone, k) },
	}
	r.fetcher = fetcher{find: func(context.Context, mailbox.ID) (readTarget, error) { return p, nil }, cache: newCache(64 << 20), receiver: &Store{spool: newSpooler(SpoolOptions{})}}
	return r
}

// parseItems parses the items of a client's FETCH.
func parseItems(t testing.TB, what string) *imapwire.FetchItems {
	t.Helper()
	d := imapwire.Decoder{Limits: imapwire.DefaultLimits()}
	d.Reset(bufio.NewReader(strings.NewReader("a FETCH 1 " + what + "\r\n")))
	if _, err := d.Command(); err != nil {
		t.Fatal(err)
	}
	f, err := d.Fetch(false)
	if err != nil {
		t.Fatal(what, err)
	}
	return &f.Items
}

// fetch returns a line for each message, and the error of Close.
func (r *reader) fetch(uids imap.UIDSet, what string) ([]string, error) {
	r.t.Helper()
	return r.fetchItems(uids, parseItems(r.t, what))
}

func (r *reader) fetchItems(uids imap.UIDSet, items *imapwire.FetchItems) ([]string, error) {
	a := r.Fetch(r.t.Context(), inbox, uids, nil, items)
	var lines []string
	for uid := a.Next(); uid != 0; uid = a.Next() {
		line := fmt.Sprintf("%d", uid)
		for i := a.Item(); i != nil; i = a.Item() {
			line += " " + described(i)
		}
		lines = append(lines, line)
	}
	return lines, a.Close()
}

func described(i *mailstore.RelayedItem) string {
	if i.Section == nil {
		return i.Name + "=" + string(i.Value)
	}
	var e imapwire.Encoder
	e.SectionName(i.Section)
	if p := i.Section.Partial; p != nil {
		e.Raw(fmt.Sprintf("/%d", p.Size))
	}
	switch {
	case i.Section.Kind == imapwire.SectionBinarySize:
		return fmt.Sprintf("%s=%d", e.Buf, i.Size)
	case i.Data == nil:
		return string(e.Buf) + "=NIL"
	}
	b, err := io.ReadAll(i.Data)
	s := fmt.Sprintf("%s=%q", e.Buf, b)
	if int64(len(b)) != i.Size {
		s += fmt.Sprintf(" of %d", i.Size)
	}
	if err != nil {
		s += " cut"
	}
	if i.Binary {
		s += " binary"
	}
	return s
}

func uidSet(ranges ...imap.UID) (uids imap.UIDSet) {
	for i := 0; i < len(ranges); i += 2 {
		uids = append(uids, imap.UIDRange{Start: ranges[i], Stop: ranges[i+1]})
	}
	return uids
}

func sameLines(t testing.TB, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s:\n got %q\nwant %q", what, got, want)
	}
}

// TestFetcherAnswers checks that unusual responses of servers yield the requested items.
func TestFetcherAnswers(t *testing.T) {
	const plain, peek = "(RFC822.SIZE BODY[TEXT])", "UID RFC822.SIZE BODY.PEEK[TEXT]"
	one := []string{`1 RFC822.SIZE=5 BODY[TEXT]="ab"`}
	for name, c := range map[string]struct {
		items string
		asked string
		told  string // followed by OK unless it has a "$"
		want  []string
		kind  mailbox.Kind // of the error; Other: no error
	}{
		"named items": {"(FLAGS UID INTERNALDATE RFC822.SIZE ENVELOPE BODY BODYSTRUCTURE MODSEQ)", "UID ENVELOPE BODY BODYSTRUCTURE RFC822.SIZE INTERNALDATE",
			"* 1 FETCH (UID 1 ENVELOPE (NIL \"a\\\"b\" {2}\nx)) BODY (\"a\" 1) BODYSTRUCTURE (\"a\" 1 NIL) RFC822.SIZE 5000000000 INTERNALDATE \" 3-Feb-2024 04:05:06 +0100\")\n",
			[]string{"1 ENVELOPE=(NIL \"a\\\"b\" {2}\r\nx)) BODY=(\"a\" 1) BODYSTRUCTURE=(\"a\" 1 NIL) RFC822.SIZE=5000000000 INTERNALDATE=\" 3-Feb-2024 04:05:06 +0100\""}, 0},
		"items of extensions": {"(EMAILID THREADID SAVEDATE)", "UID EMAILID THREADID SAVEDATE",
			"* 1 FETCH (UID 1 EMAILID (M1) THREADID NIL SAVEDATE \"03-Feb-2024 04:05:06 +0100\")\n",
			[]string{`1 EMAILID=(M1) THREADID=NIL SAVEDATE="03-Feb-2024 04:05:06 +0100"`}, 0},
		"preview":      {"PREVIEW", "UID PREVIEW", "* 1 FETCH (UID 1 PREVIEW \"hi\")\n", []string{`1 PREVIEW="hi"`}, 0},
		"lazy preview": {"(PREVIEW (LAZY) SAVEDATE)", "UID SAVEDATE PREVIEW (LAZY)", "* 1 FETCH (UID 1 PREVIEW NIL SAVEDATE NIL)\n", []string{`1 SAVEDATE=NIL PREVIEW=NIL`}, 0},
		"sections requested as RFC822": {"(RFC822 RFC822.HEADER RFC822.TEXT BODY.PEEK[1.MIME])", "UID BODY.PEEK[] BODY.PEEK[HEADER] BODY.PEEK[TEXT] BODY.PEEK[1.MIME]",
			"* 1 FETCH (UID 1 BODY[] {2}\nab BODY[HEADER] \"c\" BODY[TEXT] \"\" BODY[1.MIME] NIL)\n",
			[]string{`1 RFC822="ab" RFC822.HEADER="c" RFC822.TEXT="" BODY[1.MIME]=NIL`}, 0},
		"answers named RFC822": {"(BODY[] BODY[HEADER])", "UID BODY.PEEK[] BODY.PEEK[HEADER]",
			"* 1 FETCH (UID 1 RFC822 {2}\nab RFC822.HEADER \"c\")\n", []string{`1 BODY[]="ab" BODY[HEADER]="c"`}, 0},
		"another order":      {plain, peek, "* 1 FETCH (BODY[TEXT] {2}\nab RFC822.SIZE 5 UID 1)\n", one, 0},
		"the UID between":    {plain, peek, "* 1 FETCH (RFC822.SIZE 5 FLAGS () UID 1 BODY[TEXT] {2}\nab)\n", one, 0},
		"no UID":             {plain, peek, "* 1 FETCH (RFC822.SIZE 5)\n* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n", one, 0},
		"flags between":      {plain, peek, "* 9 EXISTS\n* 1 FETCH (FLAGS (\\Seen))\n* 2 FETCH (UID 2 FLAGS ())\n* 1 FETCH (UID 1 FLAGS () MODSEQ (7) RFC822.SIZE 5 BODY[TEXT] {2}\nab X-NEW (a))\n* 1 FETCH (UID 1 FLAGS ())\n", one, 0},
		"an expunge between": {"RFC822.SIZE", "UID RFC822.SIZE", "* 1 FETCH (UID 1 RFC822.SIZE 5)\n* 2 EXPUNGE\n* 2 FETCH (UID 3 RFC822.SIZE 6)\n", []string{"1 RFC822.SIZE=5", "3 RFC822.SIZE=6"}, 0},
		"another message":    {plain, peek, "* 4 FETCH (UID 4 RFC822.SIZE 5 BODY[TEXT] {2}\nxx)\n* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n", one, 0},
		"twice":              {plain, peek, strings.Repeat("* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n", 2), one, 0},
		"down and twice": {"RFC822.SIZE", "UID RFC822.SIZE", "* 3 FETCH (UID 3 RFC822.SIZE 3)\n* 1 FETCH (UID 1 RFC822.SIZE 1)\n* 2 FETCH (UID 2 RFC822.SIZE 2)\n* 1 FETCH (UID 1 RFC822.SIZE 1)\n* 3 FETCH (UID 3 RFC822.SIZE 1)\n",
			[]string{"3 RFC822.SIZE=3", "1 RFC822.SIZE=1", "2 RFC822.SIZE=2"}, 0},
		"an item twice":       {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5 RFC822.SIZE 6 BODY[TEXT] {2}\nab BODY[TEXT] {2}\nxx)\n", one, 0},
		"items not requested": {"BODY[1]", "UID BODY.PEEK[1]", "* 1 FETCH (UID 1 BODY[2] {2}\nxx ENVELOPE (NIL) BODY[1] {2}\nab BINARY[1] {2}\nxx)\n", []string{`1 BODY[1]="ab"`}, 0},
		"header fields": {`(BODY[HEADER.FIELDS (From "To" subject)] BODY[2.HEADER.FIELDS.NOT (Date)])`, "UID BODY.PEEK[HEADER.FIELDS (From To subject)] BODY.PEEK[2.HEADER.FIELDS.NOT (Date)]",
			"* 1 FETCH (UID 1 BODY[2.header.fields.not (\"DATE\" )] {1}\nb BODY[HEADER.FIELDS (SUBJECT \"FROM\"  to)] {1}\na)\n",
			[]string{`1 BODY[HEADER.FIELDS (From To subject)]="a" BODY[2.HEADER.FIELDS.NOT (Date)]="b"`}, 0},
		"impossible field names": {`(BODY[HEADER.FIELDS ("a b" Date)] BODY[HEADER.FIELDS ("x:y")])`, "UID BODY.PEEK[HEADER.FIELDS (Date)] BODY.PEEK[HEADER.FIELDS (X-Starling-No-Such-Field)]",
			"* 1 FETCH (UID 1 BODY[HEADER.FIELDS (DATE)] {1}\na BODY[HEADER.FIELDS (X-STARLING-NO-SUCH-FIELD)] {2}\n\n)\n",
			[]string{`1 BODY[HEADER.FIELDS ("a b" Date)]="a" BODY[HEADER.FIELDS (x:y)]="\r\n"`}, 0},
		"partials": {"(BODY[]<0.5> BODY[] BODY[]<0.2> BODY[]<3.5>)", "UID BODY.PEEK[]<0.5> BODY.PEEK[] BODY.PEEK[]<0.2> BODY.PEEK[]<3.5>",
			"* 1 FETCH (UID 1 BODY[] {6}\nabcdef BODY[]<0> {5}\nabcde BODY[]<3> \"def\" BODY[]<0> {2}\nab)\n",
			[]string{`1 BODY[]<0>/5="abcde" BODY[]="abcdef" BODY[]<0>/2="ab" BODY[]<3>/5="def"`}, 0},
		"binary": {"(BINARY[1] BINARY.PEEK[2]<1.2> BINARY.SIZE[1])", "UID BINARY.PEEK[1] BINARY.PEEK[2]<1.2> BINARY.SIZE[1]",
			"* 1 FETCH (UID 1 BINARY[1] ~{2}\n\x01\x02 BINARY[2]<1> {2}\nab BINARY.SIZE[1] 12)\n", []string{`1 BINARY[1]="\x01\x02" binary BINARY[2]<1>/2="ab" BINARY.SIZE[1]=12`}, 0},
		"literal8 without BINARY":          {"BODY[]", "UID BODY.PEEK[]", "* 1 FETCH (UID 1 BODY[] ~{2}\n\x01\x02)\n", []string{`1 BODY[]="\x01\x02"`}, 0},
		"none of them":                     {plain, peek, "$ OK\n", nil, 0},
		"expunged, with NO":                {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n$ NO [EXPUNGEISSUED] some\n", one, mailbox.Expunged},
		"expunged, as Dovecot reports it":  {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n* 2 FETCH (UID 2 RFC822.SIZE 0 BODY[TEXT] NIL)\n$ OK [EXPUNGEISSUED] some\n", one, 0},
		"expunged, with an envelope":       {"(RFC822.SIZE ENVELOPE)", "UID ENVELOPE RFC822.SIZE", "* 1 FETCH (UID 1 ENVELOPE NIL RFC822.SIZE 0)\n* 2 FETCH (UID 2 ENVELOPE (NIL) RFC822.SIZE 5)\n", []string{"2 ENVELOPE=(NIL) RFC822.SIZE=5"}, 0},
		"SERVERBUG":                        {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n$ NO [SERVERBUG] oops\n", one, mailbox.Unavailable},
		"unknown encoding":                 {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n$ NO [UNKNOWN-CTE] no\n", one, mailbox.Cannot},
		"BAD":                              {plain, peek, "$ BAD what?\n", nil, mailbox.Cannot},
		"BYE":                              {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n* BYE too long\n\x00", one, mailbox.Unavailable},
		"cut in a literal":                 {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[TEXT] {20}\nab\x00", []string{`1 RFC822.SIZE=5 BODY[TEXT]="ab" of 20 cut`}, mailbox.Unavailable},
		"cut between items":                {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5 \x00", nil, mailbox.Unavailable},
		"cut in a held literal":            {plain, peek, "* 1 FETCH (BODY[TEXT] {20}\nab\x00", nil, mailbox.Unavailable},
		"a large body before another":      {"(BODY[1] BODY[TEXT] RFC822.SIZE)", "UID RFC822.SIZE BODY.PEEK[1] BODY.PEEK[TEXT]", "* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[1] {1048577}\n" + strings.Repeat("x", 1048577) + " BODY[TEXT] {2}\nab)\n", []string{`1 RFC822.SIZE=5 BODY[1]="` + strings.Repeat("x", 1048577) + `" BODY[TEXT]="ab"`}, 0},
		"the UID after a large body":       {"BODY[]", "UID BODY.PEEK[]", "* 1 FETCH (BODY[] {1048577}\n" + strings.Repeat("x", 1048577) + " UID 1)\n", []string{`1 BODY[]="` + strings.Repeat("x", 1048577) + `"`}, 0},
		"a literal that is too short":      {"BODY[]", "UID BODY.PEEK[]", "* 1 FETCH (UID 1 BODY[] {2}\nabc\n)\n", []string{`1 BODY[]="ab"`}, mailbox.Unavailable},
		"a quoted UID":                     {plain, peek, "* 1 FETCH (UID \"1\" RFC822.SIZE 5 BODY[TEXT] {2}\nab)\n", one, 0},
		"two responses":                    {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5)\n* 1 FETCH (UID 1 BODY[TEXT] {2}\nab)\n", one, 0},
		"the second response without UID":  {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5)\n* 2 FETCH (UID 2 FLAGS ())\n* 1 FETCH (BODY[TEXT] {2}\nab)\n", one, 0},
		"the first response without UID":   {plain, peek, "* 1 FETCH (BODY[TEXT] {2}\nab)\n* 1 FETCH (RFC822.SIZE 5 UID 1)\n", one, 0},
		"an expunge between two responses": {plain, peek, "* 1 FETCH (UID 1 RFC822.SIZE 5)\n* 1 EXPUNGE\n* 1 FETCH (BODY[TEXT] {2}\nxx)\n", nil, 0},
		"the request repeated":             {"BODY[TEXT]<1.4>", "UID BODY.PEEK[TEXT]<1.4>", "* 1 FETCH (UID 1 BODY.PEEK[TEXT]<1.4> {2}\nab)\n", []string{`1 BODY[TEXT]<1>/4="ab"`}, 0},
		"the range ignored":                {"BODY[]<0.2>", "UID BODY.PEEK[]<0.2>", "* 1 FETCH (UID 1 BODY[] {4}\nabcd)\n", []string{`1 BODY[]<0>/2="ab"`}, 0},
		"another form of the date":         {"INTERNALDATE", "UID INTERNALDATE", "* 1 FETCH (UID 1 INTERNALDATE \"3-Feb-2024 04:05:06 GMT\")\n", []string{`1 INTERNALDATE=" 3-Feb-2024 04:05:06 +0000"`}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			told := c.told
			if !strings.ContainsAny(told, "$\x00") {
				told += "$ OK done\n"
			}
			s := messageServer(func(command string) string {
				if strings.HasPrefix(command, "UID FETCH") {
					return told
				}
				return ""
			})
			r := s.read(t)
			got, err := r.fetch(uidSet(1, 3), c.items)
			sameLines(t, "items", got, c.want)
			sameLines(t, "asked", s.take()[:2], []string{`EXAMINE "INBOX"`, "UID FETCH 1:3 (" + c.asked + ")"})
			if mailbox.KindOf(err) != c.kind || (err == nil) != (c.kind == mailbox.Other) {
				t.Errorf("error %v", err)
			}
			if size := r.cache.entries.Size(); err != nil && size > 0 {
				t.Errorf("the cache has %d octets of an answer without OK", size)
			}
			if errors.Is(err, message.ErrUnknownEncoding) != strings.Contains(told, "UNKNOWN-CTE") {
				t.Errorf("error %v", err)
			}
		})
	}
}

// TestFetcherFindsTheMailbox checks that EXAMINE and the command are sent in one write, and that
// messages of another mailbox are not delivered.
func TestFetcherFindsTheMailbox(t *testing.T) {
	const message = "* 1 FETCH (UID 1 RFC822.SIZE 5)\n"
	for name, c := range map[string]struct {
		examine string
		kind    mailbox.Kind
		gone    []mailbox.EventKind
	}{
		"replaced":    {"* OK [UIDVALIDITY 8] valid\n$ OK in\n", mailbox.Expunged, []mailbox.EventKind{mailbox.EventUIDValidityChanged}},
		"deleted":     {"$ NO [NONEXISTENT] no\n", mailbox.Expunged, []mailbox.EventKind{mailbox.EventDeleted}},
		"unavailable": {"$ NO busy\n", mailbox.Unavailable, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := messageServer(func(command string) string {
				switch {
				case strings.HasPrefix(command, "EXAMINE"):
					return c.examine
				case !strings.Contains(c.examine, "$ OK"):
					return "$ BAD nothing is selected\n"
				}
				return message + "$ OK\n"
			})
			r := s.read(t)
			got, err := r.fetch(uidSet(1, 3), "RFC822.SIZE")
			sameLines(t, "items", got, nil)
			if mailbox.KindOf(err) != c.kind || !slices.Equal(r.gone, c.gone) {
				t.Errorf("%v, %v", err, r.gone)
			}
		})
	}
	t.Run("replaced during FETCH", func(t *testing.T) {
		s := messageServer(func(command string) string {
			if strings.HasPrefix(command, "UID FETCH") {
				return message + "* OK [UIDVALIDITY 8] restored\n* 2 FETCH (UID 2 RFC822.SIZE 6)\n$ OK\n"
			}
			return ""
		})
		r := s.read(t)
		got, err := r.fetch(uidSet(1, 3), "RFC822.SIZE")
		sameLines(t, "items", got, []string{"1 RFC822.SIZE=5"})
		if mailbox.KindOf(err) != mailbox.Expunged || len(r.gone) != 1 {
			t.Errorf("%v, %v", err, r.gone)
		}
	})
}

// TestFetcherUsesConnectionsAgain checks that a fetcher uses its connection again. If a requested
// message may have arrived after the last EXAMINE on the connection, the fetcher must select the
// mailbox again. A dead connection must be replaced.
func TestFetcherUsesConnectionsAgain(t *testing.T) {
	s := messageServer(func(command string) string {
		uid, ok := strings.CutPrefix(command, "UID FETCH ")
		if !ok {
			return ""
		}
		uid, _, _ = strings.Cut(uid, " ")
		return "* 1 FETCH (UID " + uid + " BODY[] \"x\")\n$ OK\n"
	})
	r := s.read(t)
	for _, step := range []struct {
		uid  imap.UID
		want string
	}{{5, `EXAMINE "INBOX"; UID FETCH 5 (UID BODY.PEEK[])`}, {999, `UID FETCH 999 (UID BODY.PEEK[])`},
		{1000, `EXAMINE "INBOX"; UID FETCH 1000 (UID BODY.PEEK[])`}, {1000, `UID FETCH 1000 (UID BODY.PEEK[])`}} {
		got, err := r.fetch(uidSet(step.uid, step.uid), "BODY[]")
		sameLines(t, "items", got, []string{fmt.Sprintf(`%d BODY[]="x"`, step.uid)})
		if asked := strings.Join(s.take(), "; "); asked != step.want || err != nil {
			t.Errorf("asked %s, %v; want %s", asked, err, step.want)
		}
	}
	s.cut()
	got, err := r.fetch(uidSet(5, 5), "BODY[]")
	sameLines(t, "items", got, []string{`5 BODY[]="x"`})
	if err != nil || s.dials != 2 {
		t.Errorf("%v, %d connections", err, s.dials)
	}
}

// TestFetcherCutsSets checks that no command is too long for servers, and no message is requested
// twice.
func TestFetcherCutsSets(t *testing.T) {
	s := messageServer(func(command string) string {
		say := ""
		if set, ok := strings.CutPrefix(command, "UID FETCH "); ok {
			set, _, _ = strings.Cut(set, " ")
			for uid := range strings.SplitSeq(set, ",") {
				say += "* 1 FETCH (UID " + uid + " EMAILID (M" + uid + "))\n"
			}
			say += "$ OK\n"
		}
		return say
	})
	r := s.read(t)
	var uids imap.UIDSet
	var want []string
	for uid := imap.UID(1_000_000); uid < 1_010_000; uid += 3 {
		uids = append(uids, imap.UIDRange{Start: uid, Stop: uid})
		want = append(want, fmt.Sprintf("%d EMAILID=(M%d)", uid, uid))
	}
	got, err := r.fetch(uids, "EMAILID")
	sameLines(t, "items", got, want)
	asked := s.take()
	if err != nil || len(asked) != 1+4 {
		t.Errorf("%v, %d commands", err, len(asked))
	}
	for _, a := range asked {
		if len(a) > 8000+100 {
			t.Errorf("a command of %d octets", len(a))
		}
	}
}

// TestFetcherIsLeft closes an answer before its end. If only a little is left, Close must read it,
// and the connection is used again. If much is left, Close must end the connection instead.
func TestFetcherIsLeft(t *testing.T) {
	for _, c := range []struct {
		size  int64
		conns int
	}{{100_000, 1}, {5 << 30, 2}} {
		s := messageServer(func(command string) string {
			switch {
			case !strings.HasPrefix(command, "UID FETCH"):
				return ""
			case strings.HasPrefix(command, "UID FETCH 1 "):
				return "* 1 FETCH (UID 1 BODY[] \"x\")\n$ OK\n"
			}
			return fmt.Sprintf("* 5 FETCH (UID 5 BODY[] {%d}\n%s)\n$ OK\n", c.size, strings.Repeat("x", 100_000))
		})
		r := s.read(t)
		a := r.Fetch(t.Context(), inbox, uidSet(5, 9), nil, parseItems(t, "BODY[]"))
		if a.Next() != 5 {
			t.Fatal("no message")
		}
		if _, err := io.ReadFull(a.Item().Data, make([]byte, 50_000)); err != nil {
			t.Fatal(err)
		}
		a.Close()
		got, err := r.fetch(uidSet(1, 1), "BODY[]")
		sameLines(t, "items", got, []string{`1 BODY[]="x"`})
		if err != nil || s.dials != c.conns {
			t.Errorf("%v, %d connections", err, s.dials)
		}
	}
}

// TestFetcherHoldsNothing checks that a fetcher reads only a few messages ahead of the client.
func TestFetcherHoldsNothing(t *testing.T) {
	const messages, size, buffers = 1000, 10_000, 4
	var begun atomic.Int64
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		fmt.Fprint(far, "* OK [CAPABILITY IMAP4rev1] hi\r\n")
		for r := bufio.NewReader(far); ; {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			tag, command, _ := strings.Cut(strings.TrimSpace(line), " ")
			if strings.HasPrefix(command, "UID FETCH") {
				for uid := range messages {
					begun.Add(1)
					if _, err := fmt.Fprintf(far, "* 1 FETCH (UID %d BODY[] {%d}\r\n%s)\r\n", uid+1, size, strings.Repeat("x", size)); err != nil {
						return
					}
				}
			}
			fmt.Fprintf(far, "* OK [UIDVALIDITY 7] valid\r\n%s OK done\r\n", tag)
		}
	}()
	r := readOn(t, &imapclient.Dialer{Addr: "mail.example.org:143", Security: imapclient.Plain, Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(),
		Connect: func(context.Context, string, string) (net.Conn, error) { return near, nil }})
	a := r.Fetch(t.Context(), inbox, uidSet(1, messages), nil, parseItems(t, "BODY[]"))
	read := int64(0)
	for uid := a.Next(); uid != 0; uid = a.Next() {
		if n, err := io.Copy(io.Discard, a.Item().Data); n != size || err != nil {
			t.Fatal(n, err)
		}
		if read++; begun.Load() > read+buffers {
			t.Fatalf("the client has read %d messages, and the server has already begun to send %d", read, begun.Load())
		}
	}
	if err := a.Close(); err != nil || read != messages {
		t.Errorf("%d messages, %v", read, err)
	}
}

// TestSlowReaders checks that a further client of the user is served while more clients than
// MaxConnections do not read their answers.
func TestSlowReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		s := messageServer(func(command string) string {
			if strings.HasPrefix(command, "UID FETCH") {
				return "* 1 FETCH (UID 1 BODY[] {2}\nab)\n$ OK\n"
			}
			return ""
		})
		r := s.read(t)
		p, err := r.find(t.Context(), inbox)
		if err != nil {
			t.Fatal(err)
		}
		slow := connpool.DefaultOptions(nil).MaxConnections + 1
		for range slow + 1 {
			p.session.Credential.Hold(&idleClient{})
		}
		for range slow {
			a := r.Fetch(t.Context(), inbox, uidSet(1, 1), nil, parseItems(t, "BODY[]"))
			if uid := a.Next(); uid != 1 {
				t.Errorf("message %d", uid)
			}
			defer a.Close()
		}
		began := time.Now()
		err = p.session.Run(t.Context(), connpool.Need{}, func(c *imapclient.Conn) error { return c.Do(t.Context(), &imapclient.Noop{}) })
		if waited := time.Since(began); err != nil || waited > time.Second {
			t.Errorf("after %v: %v", waited, err)
		}
	})
}

// An idleClient holds a credential.
type idleClient struct{ revoked bool }

func (c *idleClient) Revoked(*mailbox.Error) { c.revoked = true }
