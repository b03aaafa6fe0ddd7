package imapclient_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/starling-mail/starling/internal/format/imapwire"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestMemory checks that results over the memory limit are truncated, and that the connection stays
// usable.
func TestMemory(t *testing.T) {
	var numbers, rows, names strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&numbers, " %d", 2*i+1)
		fmt.Fprintf(&rows, "* %d FETCH (UID %d FLAGS ())\n", i+1, i+1)
		fmt.Fprintf(&names, "* LIST () \"/\" name%d\n", i)
	}
	s := play(t, "* OK [CAPABILITY IMAP4rev1] hi\n",
		step{"UID SEARCH ALL", "* SEARCH" + numbers.String() + "\n$ OK\n"},
		step{"UID SEARCH ALL", "* ESEARCH UID ALL " + strings.ReplaceAll(numbers.String()[1:], " ", ",") + "\n$ OK\n"},
		step{"UID STORE 1 FLAGS ()", rows.String() + "$ OK\n"}, step{`LIST "" *`, names.String() + "$ OK\n"},
		step{`SELECT "x" (QRESYNC (1 2))`, rows.String() + "$ OK\n"}, step{"NOOP", "$ OK\n"})
	d := s.dialer()
	d.Limits.Memory = 8000
	c, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	plain, esearch := imapclient.Search{Key: imapwire.SearchAnd{}}, imapclient.Search{Key: imapwire.SearchAnd{}}
	store, list := imapclient.Store{UIDs: uids(1, 1)}, imapclient.List{}
	box := imapclient.Select{Mailbox: "x", Since: &imapclient.Since{UIDValidity: 1, ModSeq: 2}}
	for _, cmd := range []imapclient.Command{&plain, &esearch, &store, &list, &box, &imapclient.Noop{}} {
		do(t, c, cmd)
	}
	if n, m := len(plain.UIDs), len(esearch.UIDs); !plain.Truncated || !esearch.Truncated || n == 0 || n > 1000 || m == 0 || m > 1000 {
		t.Errorf("searches: %d and %d ranges", n, m)
	}
	if n, m := len(store.Rows), len(box.Changed); !store.Truncated || !box.Truncated || n == 0 || n > 200 || m == 0 || m > 200 {
		t.Errorf("rows: %d and %d", n, m)
	}
	if n := len(list.Entries); !list.Truncated || n == 0 || n > 100 {
		t.Errorf("%d mailboxes", n)
	}
}

// TestMemoryOfKeywords checks that keywords count against the memory limit. If several messages
// have the same keywords, these count only once. Too many keywords of one message are left out.
func TestMemoryOfKeywords(t *testing.T) {
	rows := func(keyword func(i int) string) string {
		var text strings.Builder
		for i := range 100 {
			fmt.Fprintf(&text, "* %d FETCH (UID %d FLAGS (%s))\n", i+1, i+1, keyword(i))
		}
		return text.String() + "$ OK\n"
	}
	for name, c := range map[string]struct {
		keyword func(i int) string
		most    int // highest number of rows that fit into the memory limit
	}{
		"shared":        {func(int) string { return strings.Repeat("x", 900) }, 100},
		"all different": {func(i int) string { return strings.Repeat("x", 900) + fmt.Sprint(i) }, 9},
		"long":          {func(i int) string { return strings.Repeat("x", 2000) }, 4},
	} {
		t.Run(name, func(t *testing.T) {
			text := rows(c.keyword)
			s := play(t, "* OK [CAPABILITY IMAP4rev1] hi\n", step{"UID STORE 1 FLAGS ()", text}, step{`SELECT "x" (QRESYNC (1 2))`, text}, step{"UID FETCH 1:* (FLAGS)", text})
			d := s.dialer()
			d.Limits.Memory = 9000
			cn, err := d.Dial(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			store, box := imapclient.Store{UIDs: uids(1, 1)}, imapclient.Select{Mailbox: "x", Since: &imapclient.Since{UIDValidity: 1, ModSeq: 2}}
			do(t, cn, &store)
			do(t, cn, &box)
			kept := 0
			m := cn.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(1, 0), Items: "FLAGS"})
			for m.Next() {
				if m.Row(); m.Keep() {
					kept++
				}
			}
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			for _, n := range []int{len(store.Rows), len(box.Changed), kept} {
				if n > c.most || n < c.most-1 {
					t.Errorf("%d rows, want %d", n, c.most)
				}
			}
		})
	}
	c := dial(t, "", step{"UID STORE 1 FLAGS ()", "* 1 FETCH (FLAGS (a \\Seen " + strings.Repeat("x", 70_000) + " b))\n$ OK\n"})
	store := imapclient.Store{UIDs: uids(1, 1)}
	do(t, c, &store)
	same(t, "flags", store.Rows[0].Flags, mailbox.NewFlags("a", "b", imap.FlagSeen))
}

// TestMemoryOfLists checks that the memory limit applies while a long list is read, not only at its
// end.
func TestMemoryOfLists(t *testing.T) {
	if testing.Short() {
		t.Skip("computes for long under the race detector, in one goroutine")
	}
	const many = 1_000_000
	for command, say := range map[string]string{
		`LIST "" *`:            "* LIST (" + strings.Repeat("a ", many) + ") \"/\" x\n",
		`GETQUOTAROOT "INBOX"`: "* QUOTA x (" + strings.Repeat("a 1 2 ", many) + ")\n",
		`SELECT "x"`:           "* OK [PERMANENTFLAGS (" + strings.Repeat("a ", many/2) + ")] x\n",
	} {
		s := play(t, "* OK [CAPABILITY IMAP4rev1] hi\n", step{command, say + "$ OK\n"})
		d := s.dialer()
		d.Limits.Memory = 64 << 10
		c, err := d.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		list, quota, box := imapclient.List{}, imapclient.Quota{Mailbox: "INBOX"}, imapclient.Select{Mailbox: "x"}
		cmd := map[byte]imapclient.Command{'L': &list, 'G': &quota, 'S': &box}[command[0]]
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		do(t, c, cmd)
		runtime.ReadMemStats(&after)
		// The test server runs in the same process, and its copies of the line are counted too.
		if n := after.TotalAlloc - before.TotalAlloc; n > 24*uint64(len(say)) {
			t.Errorf("%s allocated %d KiB for a line of %d KiB", command, n>>10, len(say)>>10)
		}
		if len(list.Entries)+len(quota.Roots) > 0 || list.Truncated != (cmd == imapclient.Command(&list)) {
			t.Errorf("%s: %d mailboxes, %d quota roots", command, len(list.Entries), len(quota.Roots))
		}
	}
}
