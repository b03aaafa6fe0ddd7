package upstream

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// envelopes returns a server whose messages have their UIDs as subjects.
func envelopes() *scriptedServer {
	return messageServer(func(command string) string {
		set, ok := strings.CutPrefix(command, "UID FETCH ")
		if !ok {
			return ""
		}
		set, what, _ := strings.Cut(set, " ")
		say := ""
		for r := range strings.SplitSeq(set, ",") {
			var from, to imap.UID
			if n, _ := fmt.Sscanf(r, "%d:%d", &from, &to); n < 2 {
				to = from
			}
			for uid := from; uid <= to; uid++ {
				say += fmt.Sprintf("* %d FETCH (UID %d", uid, uid)
				if strings.Contains(what, "ENVELOPE") {
					say += fmt.Sprintf(" ENVELOPE (NIL \"%d\")", uid)
				}
				if strings.Contains(what, "BODYSTRUCTURE") {
					say += fmt.Sprintf(" BODYSTRUCTURE (\"text\" %d)", uid)
				}
				if strings.Contains(what, "SIZE") {
					say += fmt.Sprintf(" RFC822.SIZE %d", uid)
				}
				if strings.Contains(what, "BODY.PEEK") {
					say += " BODY[] \"x\""
				}
				say += ")\n"
			}
		}
		return say + "$ OK\n"
	})
}

// TestCachedMessagesAreNotAskedFor checks that the server is asked only for messages and items that
// the cache lacks.
func TestCachedMessagesAreNotAskedFor(t *testing.T) {
	s := envelopes()
	r := s.read(t)
	for _, step := range []struct {
		uids  imap.UIDSet
		items string
		want  string // commands sent to the server
	}{
		{uidSet(1, 50), "(ENVELOPE RFC822.SIZE)", `EXAMINE "INBOX"; UID FETCH 1:50 (UID ENVELOPE RFC822.SIZE)`},
		{uidSet(1, 50), "(ENVELOPE RFC822.SIZE)", ""},
		{uidSet(7, 8, 50, 50), "ENVELOPE", ""},
		{uidSet(48, 52, 60, 61), "ENVELOPE", "UID FETCH 51:52,60:61 (UID ENVELOPE)"},
		{uidSet(48, 61), "ENVELOPE", "UID FETCH 53:61 (UID ENVELOPE)"},
		{uidSet(49, 51), "RFC822.SIZE", "UID FETCH 51 (UID RFC822.SIZE)"},
		{uidSet(51, 51), "(RFC822.SIZE ENVELOPE)", ""},
		{uidSet(1, 2), "BODYSTRUCTURE", "UID FETCH 1:2 (UID BODYSTRUCTURE)"},
		{uidSet(1, 2), "(ENVELOPE BODYSTRUCTURE RFC822.SIZE)", ""},
		{uidSet(1, 2), "(ENVELOPE BODY[])", "UID FETCH 1:2 (UID ENVELOPE BODY.PEEK[])"},
		{uidSet(70, 71), "(ENVELOPE BODY[])", "UID FETCH 70:71 (UID ENVELOPE BODY.PEEK[])"},
		{uidSet(70, 71), "ENVELOPE", ""},
	} {
		got, err := r.fetch(step.uids, step.items)
		told := map[imap.UID]bool{}
		for _, line := range got {
			var uid imap.UID
			fmt.Sscan(line, &uid)
			told[uid] = true
			for item, value := range map[string]string{"ENVELOPE": fmt.Sprintf(" ENVELOPE=(NIL \"%d\")", uid), "BODYSTRUCTURE": fmt.Sprintf(" BODYSTRUCTURE=(\"text\" %d)", uid),
				"SIZE": fmt.Sprintf(" RFC822.SIZE=%d", uid)} {
				if strings.Contains(step.items, item) != strings.Contains(line, value) {
					t.Errorf("%v %s: %s", step.uids, step.items, line)
				}
			}
		}
		if asked := strings.Join(s.take(), "; "); asked != step.want || err != nil {
			t.Errorf("%v %s: asked %q, %v; want %q", step.uids, step.items, asked, err, step.want)
		}
		if n := countUIDs(step.uids); n != len(told) || n != len(got) {
			t.Errorf("%v %s: %d messages of %d", step.uids, step.items, len(got), n)
		}
	}
}

func countUIDs(uids imap.UIDSet) (n int) {
	for _, r := range uids {
		n += int(r.Stop-r.Start) + 1
	}
	return n
}

// TestCacheKeepsToItsBudget compares the cache with a map. For each message the cache must return
// the same items as the map, or none, and its size must stay within the budget.
func TestCacheKeepsToItsBudget(t *testing.T) {
	const budget = 1 << 20
	c := newCache(budget)
	random := rand.New(rand.NewPCG(1, 2))
	type key struct {
		box boxKey
		uid imap.UID
	}
	model := map[key][cachedItems]string{}
	hits, misses := 0, 0
	for range 60_000 {
		k := key{boxKey{mailbox.ID{byte(1 + random.IntN(2))}, uint32(random.IntN(2)), 0}, imap.UID(random.IntN(5_000))}
		if random.IntN(2) == 0 {
			var v values
			known := model[k]
			for n := range cachedItems {
				if random.IntN(2) == 0 {
					if known[n] == "" {
						known[n] = strings.Repeat(string(rune('a'+random.IntN(26))), 1+random.IntN(200))
					}
					v[n] = []byte(known[n])
				}
			}
			c.put(k.box, k.uid, v)
			model[k] = known
			continue
		}
		for n, value := range c.get(k.box, k.uid) {
			if value == nil {
				misses++
			} else if hits++; string(value) != model[k][n] {
				t.Fatalf("item %d of %v: %q, want %q", n, k, value, model[k][n])
			}
		}
	}
	used := 0
	for _, e := range c.entries.All() {
		used += entryCost + cap(e.items)
	}
	if used > budget || used < budget/2 || hits < 1000 || misses < 1000 {
		t.Errorf("%d octets in use; %d hits and %d misses, want 1000 of each", used, hits, misses)
	}
}

// TestCacheKeepsWhatIsUsed checks that entries that are read regularly stay in the cache while
// others are evicted.
func TestCacheKeepsWhatIsUsed(t *testing.T) {
	c := newCache(1 << 20)
	v := values{itemEnvelope: bytes.Repeat([]byte("x"), 300)}
	often, once := boxKey{box: mailbox.ID{1}, uidValidity: 1}, boxKey{box: mailbox.ID{1}, uidValidity: 2}
	for uid := range imap.UID(100) {
		c.put(often, uid, v)
	}
	for uid := range imap.UID(20_000) {
		c.put(once, uid, v)
		if c.get(often, uid%100)[itemEnvelope] == nil {
			t.Fatalf("message %d is forgotten", uid%100)
		}
	}
	if c.get(once, 1)[itemEnvelope] != nil {
		t.Error("message 1 was never read, and is still in the cache")
	}
	off := newCache(-1)
	if off.put(often, 1, v); off.get(often, 1)[itemEnvelope] != nil {
		t.Error("a disabled cache keeps entries")
	}
}

// TestCacheOfRenumberedMailbox checks that cached items are not used after UIDVALIDITY has changed,
// even if the mailbox keeps its ID.
func TestCacheOfRenumberedMailbox(t *testing.T) {
	validity := 7
	oddServer(t, "OBJECTID", func(command string) string {
		switch verb, rest, _ := strings.Cut(command, " "); verb {
		case "EXAMINE":
			return fmt.Sprintf("* 3 EXISTS\n* OK [UIDVALIDITY %d] valid\n$ OK done\n", validity)
		case "STATUS":
			name, _, _ := strings.Cut(rest, " ")
			return fmt.Sprintf("* STATUS %s (MESSAGES 3 UIDNEXT 10 UIDVALIDITY %d UNSEEN 1 MAILBOXID (F1))\n$ OK done\n", name, validity)
		case "UID":
			return fmt.Sprintf("* 1 FETCH (UID 1 ENVELOPE (NIL \"of %d\" NIL NIL NIL NIL NIL NIL NIL NIL))\n$ OK done\n", validity)
		}
		return ""
	}, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		for _, validity = range []int{7, 7, 8, 8} {
			a := s.traits().Backend.Fetch(s.Context(), s.lookup("INBOX").ID, uidSet(1, 1), nil, &imapwire.FetchItems{Envelope: true})
			same(t, "UID", a.Next(), 1)
			if i := a.Item(); i == nil || !strings.Contains(string(i.Value), fmt.Sprint("of ", validity)) {
				t.Errorf("UIDVALIDITY %d: %+v", validity, i)
			}
			s.must(a.Close())
		}
	})
}
