package semantics

import (
	"reflect"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/mailbox"
)

func TestApply(t *testing.T) {
	from := mailbox.NewFlags(imap.FlagSeen, "a", "b")
	for _, c := range []struct {
		op   imap.StoreFlagsOp
		want mailbox.Flags
	}{
		{imap.StoreFlagsAdd, mailbox.NewFlags(imap.FlagSeen, imap.FlagDeleted, "a", "b", "c")},
		{imap.StoreFlagsDel, mailbox.NewFlags(imap.FlagSeen, "a")},
		{imap.StoreFlagsSet, mailbox.NewFlags(imap.FlagDeleted, "b", "c")},
	} {
		if got := Apply(from, c.op, mailbox.NewFlags(imap.FlagDeleted, "b", "c")); got != c.want {
			t.Errorf("op %v: %v, want %v", c.op, got, c.want)
		}
	}
}

// TestCount adds messages and removes them in another order. After that, all counts must be 0.
func TestCount(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type message struct {
			size  int64
			flags mailbox.SystemFlags
		}
		var all []message
		var c mailbox.Counts
		for range rapid.IntRange(0, 20).Draw(t, "messages") {
			m := message{rapid.Int64Range(0, 1<<40).Draw(t, "size"), mailbox.SystemFlags(rapid.IntRange(0, 31).Draw(t, "flags"))}
			all = append(all, m)
			Count(&c, 1, m.size, m.flags)
		}
		var want mailbox.Counts
		for _, m := range all {
			want.Messages++
			want.Size += m.size
			if m.flags&mailbox.Seen == 0 {
				want.Unseen++
			}
			if m.flags&mailbox.Deleted != 0 {
				want.Deleted++
				want.DeletedSize += m.size
			}
		}
		if c != want {
			t.Fatalf("%+v, want %+v", c, want)
		}
		for _, m := range rapid.Permutation(all).Draw(t, "order") {
			Count(&c, -1, m.size, m.flags)
		}
		if c != (mailbox.Counts{}) {
			t.Fatalf("after all are gone: %+v", c)
		}
	})
}

func TestFlagging(t *testing.T) {
	var g Flagging
	seen := mailbox.NewFlags(imap.FlagSeen)
	for uid, f := range []mailbox.Flags{seen, {}, seen, seen, {}} {
		g.Add(imap.UID(uid+1), f)
	}
	want := []mailbox.FlagChange{{UIDs: imap.UIDSet{{Start: 1, Stop: 1}, {Start: 3, Stop: 4}}, Flags: seen}, {UIDs: imap.UIDSet{{Start: 2, Stop: 2}, {Start: 5, Stop: 5}}}}
	if got := g.Changes(); !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestTakeUID(t *testing.T) {
	for _, c := range []struct {
		next, asked, want imap.UID
		kind              mailbox.Kind
	}{
		{next: 1, want: 1},
		{next: 5, asked: 5, want: 5},
		{next: 5, asked: 9, want: 9},
		{next: 5, asked: 4, kind: mailbox.Cannot},
		{next: maxUID - 1, want: maxUID - 1},
		{next: maxUID, kind: mailbox.Limit},
		{next: 5, asked: maxUID, kind: mailbox.Limit},
	} {
		counts := mailbox.Counts{UIDNext: c.next}
		uid, err := TakeUID("test", &counts, c.asked)
		after := c.next
		if c.want != 0 {
			after = c.want + 1
		}
		if uid != c.want || mailbox.KindOf(err) != c.kind || counts.UIDNext != after {
			t.Errorf("UIDNEXT %d, UID %d requested: got UID %d, %v, and UIDNEXT %d", c.next, c.asked, uid, err, counts.UIDNext)
		}
	}
}

func TestSpell(t *testing.T) {
	known := []string{"NonJunk", "Work"}
	f, now := Spell(known, mailbox.NewFlags(imap.FlagSeen, "nonjunk", "New"), true)
	if f != mailbox.NewFlags(imap.FlagSeen, "NonJunk", "New") || !slices.Equal(now, []string{"NonJunk", "Work", "New"}) {
		t.Errorf("add: %v, %q", f, now)
	}
	f, now = Spell(known, mailbox.NewFlags("WORK", "never"), false)
	if f != mailbox.NewFlags("Work") || !slices.Equal(now, known) {
		t.Errorf("remove: %v, %q", f, now)
	}
	// Two callers that begin with the same slice must not overwrite each other's keyword.
	roomy := append(make([]string, 0, 8), known...)
	_, a := Spell(roomy, mailbox.NewFlags("a"), true)
	_, b := Spell(roomy, mailbox.NewFlags("b"), true)
	if a[2] != "a" || b[2] != "b" {
		t.Errorf("%q, %q", a, b)
	}
}

func TestKeywords(t *testing.T) {
	l := Keywords{Number: 2, Length: 5, Size: 9}
	for _, c := range []struct {
		flags mailbox.Flags
		fits  bool
	}{
		{mailbox.Flags{}, true},
		{mailbox.NewFlags(imap.FlagSeen, "abcde"), true},
		{mailbox.NewFlags("abcdef"), false},
		{mailbox.NewFlags("abcd", "efgh"), true},
		{mailbox.NewFlags("abcde", "efgh"), false},
	} {
		if err := l.Check("test", c.flags); err == nil != c.fits || err != nil && mailbox.KindOf(err) != mailbox.Limit {
			t.Errorf("%v: %v", c.flags, err)
		}
	}
	// A message that has more keywords than the limit keeps them, and can lose some of them.
	from, to := mailbox.NewFlags("abcdefghijklmno"), mailbox.NewFlags("abcdefghijklm")
	if l.Fit("test", from, from) != nil || l.Fit("test", from, to) != nil || l.Fit("test", to, from) == nil {
		t.Error("keywords that the message had before count as new")
	}
	if _, known, err := l.Spell("test", []string{"a", "b"}, mailbox.NewFlags("B", "c"), true); mailbox.KindOf(err) != mailbox.Limit || len(known) != 2 {
		t.Errorf("a third keyword: %q, %v", known, err)
	}
}

func TestUsage(t *testing.T) {
	u := Usage{Mail: mailbox.QuotaUsage{Storage: 100, Messages: 2}, Keywords: KeywordStorage([]string{"Work", "Ä"})}
	if got, want := u.Total(), (mailbox.QuotaUsage{Storage: 106, Messages: 2}); got != want {
		t.Errorf("total %+v, want %+v", got, want)
	}
	for _, c := range []struct {
		recorded mailbox.QuotaUsage
		want     bool
	}{
		{mailbox.QuotaUsage{Storage: 106, Messages: 2}, true},
		{mailbox.QuotaUsage{Storage: 100, Messages: 2}, true}, // recorded by the first released version
		{mailbox.QuotaUsage{Storage: 104, Messages: 2}, true}, // by nodes of both versions
		{mailbox.QuotaUsage{Storage: 99, Messages: 2}, false},
		{mailbox.QuotaUsage{Storage: 107, Messages: 2}, false},
		{mailbox.QuotaUsage{Storage: 106, Messages: 1}, false},
	} {
		if got := u.Explains(c.recorded); got != c.want {
			t.Errorf("%+v explained: %v", c.recorded, got)
		}
	}
}

func TestUse(t *testing.T) {
	got, err := CheckUse("test", []imap.MailboxAttr{`\sent`, `\Sent`, `\JUNK`}, []imap.MailboxAttr{imap.MailboxAttrTrash})
	if want := []imap.MailboxAttr{imap.MailboxAttrSent, imap.MailboxAttrJunk}; err != nil || !slices.Equal(got, want) || !slices.Equal(ParseUse(FormatUse(got)), want) {
		t.Errorf("%v, %v", got, err)
	}
	for _, bad := range []imap.MailboxAttr{`\All`, `\Odd`, `\Trash`} {
		if _, err := CheckUse("test", []imap.MailboxAttr{bad}, []imap.MailboxAttr{imap.MailboxAttrTrash}); mailbox.KindOf(err) != mailbox.Cannot {
			t.Errorf("%s: %v", bad, err)
		}
	}
	if ParseUse(FormatUse(nil)) != nil {
		t.Error("a special use appeared from nothing")
	}
}
