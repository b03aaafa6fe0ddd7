package upstream

import (
	"bufio"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// FuzzFetcher checks that for any response of a server clients get only requested items, each once,
// and complete unless Close returns an error.
func FuzzFetcher(f *testing.F) {
	const what = "(RFC822.SIZE ENVELOPE BODY[] BODY[]<0.5> BODY[]<0.2> BODY[HEADER.FIELDS (From To)] BINARY[1] BINARY.SIZE[1])"
	for _, s := range []string{
		"* 1 FETCH (UID 1 RFC822.SIZE 5 BODY[] {2}\r\nab BODY[]<0> \"ab\" BODY[]<0> NIL BODY[HEADER.FIELDS (TO \"FROM\")] {0}\r\n BINARY[1] ~{1}\r\n\x00 BINARY.SIZE[1] 4 ENVELOPE (NIL \"x\" {1}\r\ny))\r\n",
		"* 1 FETCH (BODY[] {2}\r\nab FLAGS (\\Seen) UID 3)\r\n* 1 FETCH (UID 1 FLAGS ())\r\n* 2 EXPUNGE\r\n* 1 FETCH (UID 1 RFC822.SIZE 1)\r\n",
		"* 2 FETCH (UID 9 BODY[] {2}\r\nab)\r\n* 2 FETCH (UID 2 BODY[] {20000}\r\nab",
		"* OK [UIDVALIDITY 8] other\r\n* 2 FETCH (UID 2 RFC822.SIZE 2)\r\n", "* BYE\r\n", "* 1 FETCH (((\r\n", "* 1 FETCH (UID 0)\r\n",
		"* 1 FETCH (UID 7 BODY[] {", // the connection ends while the items of an unwanted message are skipped
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, told string) {
		var s *scriptedServer
		s = messageServer(func(command string) string {
			if strings.HasPrefix(command, "UID FETCH") {
				s.speaker.Send(told) // as it is
				return "$ OK done\n\x00"
			}
			return ""
		})
		r := s.read(t)
		a := r.Fetch(t.Context(), inbox, uidSet(1, 3), nil, parseItems(t, what))
		messages, whole := map[imap.UID]bool{}, true
		for uid := a.Next(); uid != 0; uid = a.Next() {
			if messages[uid] || uid > 3 {
				t.Fatalf("message %d", uid)
			}
			messages[uid] = true
			items := map[any]bool{}
			for i := a.Item(); i != nil; i = a.Item() {
				var key any = i.Name
				switch {
				case i.Section != nil:
					key = i.Section
				case i.Name != "RFC822.SIZE" && i.Name != "ENVELOPE":
					t.Fatalf("%q was not asked for", i.Name)
				}
				if items[key] {
					t.Fatalf("%v twice", key)
				}
				items[key] = true
				if i.Data != nil {
					b, err := io.ReadAll(i.Data)
					whole = whole && err == nil
					if err == nil && int64(len(b)) != i.Size {
						t.Fatalf("%d octets of %d", len(b), i.Size)
					}
				}
			}
		}
		if err := a.Close(); err == nil && !whole {
			t.Fatal("a message was cut, and Close returned no error")
		}
	})
}

// FuzzSections checks that each requested section is recognised in all spellings of its name.
func FuzzSections(f *testing.F) {
	for _, s := range []string{"BODY[]", "(RFC822 RFC822.HEADER BODY[1.2.MIME]<3.4>)", `BODY[HEADER.FIELDS (From "a b" To)]`, `BODY[2.HEADER.FIELDS.NOT ("x(y)" Date date)]<0.1>`,
		"(BINARY[1]<2.3> BINARY.SIZE[1])", `(BODY[]<0.1> BODY[]<0.2> BODY[HEADER.FIELDS (")")])`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, what string) {
		d := imapwire.Decoder{Limits: imapwire.DefaultLimits()}
		d.Reset(bufio.NewReader(strings.NewReader("a FETCH 1 " + what + "\r\n")))
		if _, err := d.Command(); err != nil {
			return
		}
		parsed, err := d.Fetch(false)
		if err != nil {
			return
		}
		q := newRequest(&parsed.Items)
		if strings.ContainsAny(q.text, "{\r\n\x00") {
			t.Fatalf("%q cannot be sent in a line", q.text)
		}
		for _, spelling := range []func(string) string{strings.ToUpper, strings.ToLower, func(s string) string { return s },
			func(s string) string {
				return strings.NewReplacer(" (", `  ( "`, " ", `"  "`, ")", `" )`).Replace(s)
			}} {
			seen := newHeldMessage(q).got
			for i := range q.sections {
				var e imapwire.Encoder
				section := plainSection(&q.sections[i])
				e.SectionName(&section)
				var got *imapwire.FetchSection
				if slot := q.slot(spelling(string(e.Buf)), seen); slot >= 0 {
					got, seen[slot] = &q.sections[slot-q.firstSection()], true
				}
				if got == nil || !slices.Equal(got.Part, q.sections[i].Part) || (got.Partial == nil) != (q.sections[i].Partial == nil) {
					t.Fatalf("%s of %s: %+v", e.Buf, what, got)
				}
			}
		}
	})
}
