package semantics

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A slowMailbox is a simple model of a mailbox: after each change it counts all messages again.
type slowMailbox struct {
	Mailbox
	messages []Message
}

// pick returns some of the messages.
func (s *slowMailbox) pick(t *rapid.T) (list []Message) {
	for _, m := range s.messages {
		if rapid.Bool().Draw(t, "picked") {
			list = append(list, m)
		}
	}
	return list
}

// spell returns f with keywords in the spelling of the mailbox. It adds new ones to known.
func spell(f mailbox.Flags, known *[]string) mailbox.Flags {
	list := f.List()
	for i, k := range list {
		if strings.HasPrefix(string(k), `\`) {
			continue
		}
		at := slices.IndexFunc(*known, func(n string) bool { return strings.EqualFold(n, string(k)) })
		if at < 0 {
			at = len(*known)
			*known = append(slices.Clone(*known), string(k))
		}
		list[i] = imap.Flag((*known)[at])
	}
	return mailbox.NewFlags(list...)
}

// become gives the mailbox its state after a change: these messages, and the keywords in known. It
// fails the test unless c and keywords, which the rules returned, describe the same state.
func (s *slowMailbox) become(t *rapid.T, messages []Message, known []string, c *mailbox.Change, keywords []string) {
	want := mailbox.Change{Mailbox: s.ID, Account: s.Account, Line: s.Line, Prev: s.ModSeq, ModSeq: s.ModSeq + 1}
	old := make(map[imap.UID]mailbox.Flags)
	for _, m := range s.messages {
		old[m.UID] = m.Flags
	}
	want.Counts.UIDNext = s.Counts.UIDNext
	groups := make(map[mailbox.Flags]imap.UIDSet)
	for i := range messages {
		m := &messages[i]
		want.Counts.Messages++
		want.Counts.Size += m.Size
		if m.Flags.System&mailbox.Seen == 0 {
			want.Counts.Unseen++
		}
		if m.Flags.System&mailbox.Deleted != 0 {
			want.Counts.Deleted++
			want.Counts.DeletedSize += m.Size
		}
		want.Counts.UIDNext = max(want.Counts.UIDNext, m.UID+1)
		was, there := old[m.UID]
		if !there {
			want.Added.AddNum(m.UID)
		}
		if !there || was != m.Flags {
			set := groups[m.Flags]
			set.AddNum(m.UID)
			groups[m.Flags] = set
			m.ModSeq = want.ModSeq
		}
		delete(old, m.UID)
	}
	for uid := range old {
		want.Expunged.AddNum(uid)
	}
	got := *c
	got.Flags = nil
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("the change is\n%+v, want\n%+v", got, want)
	}
	for _, f := range c.Flags {
		if !reflect.DeepEqual(f.UIDs, groups[f.Flags]) {
			t.Fatalf("messages %v get %v, want %v", f.UIDs, f.Flags, groups[f.Flags])
		}
		delete(groups, f.Flags)
	}
	if len(groups) > 0 {
		t.Fatalf("%v are missing", groups)
	}
	if !slices.Equal(keywords, known) {
		t.Fatalf("the keywords are %q, want %q", keywords, known)
	}
	s.messages, s.Keywords, s.ModSeq, s.Counts = messages, known, want.ModSeq, want.Counts
}

// anyFlags generates flags with few different keywords, in several spellings.
var anyFlags = rapid.Custom(func(t *rapid.T) mailbox.Flags {
	return mailbox.NewFlags(rapid.SliceOfN(rapid.SampledFrom([]imap.Flag{imap.FlagSeen, imap.FlagDeleted, "a", "A", "b", "B", "c"}), 0, 3).Draw(t, "flags")...)
})

// fill returns a mailbox with random messages. Their UIDs have gaps, and their ModSeqs differ, as
// in a mailbox that has often changed.
func fill(t *rapid.T) *slowMailbox {
	s := &slowMailbox{Op: "test", Line: 7, Limits: Keywords{}.WithDefaults()}
	s.ID, s.Account, s.UIDValidity = mailbox.NewID(), mailbox.AccountID(mailbox.NewID()), 5
	s.ModSeq, s.Counts.UIDNext = 100, 1
	for range rapid.IntRange(0, 8).Draw(t, "messages") {
		m := Message{UID: s.Counts.UIDNext + imap.UID(rapid.IntRange(0, 2).Draw(t, "gap")), Size: rapid.Int64Range(0, 1000).Draw(t, "size"),
			ModSeq: mailbox.ModSeq(rapid.Uint64Range(1, 100).Draw(t, "modseq")), Flags: spell(anyFlags.Draw(t, "flags"), &s.Keywords)}
		s.messages = append(s.messages, m)
		Count(&s.Counts, 1, m.Size, m.Flags.System)
		s.Counts.UIDNext = m.UID + 1
	}
	return s
}

func TestUpdateFlags(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := fill(t)
		for range 4 {
			list := s.pick(t)
			u := mailstore.FlagUpdate{Op: rapid.SampledFrom([]imap.StoreFlagsOp{imap.StoreFlagsAdd, imap.StoreFlagsDel, imap.StoreFlagsSet}).Draw(t, "op"), Flags: anyFlags.Draw(t, "new flags")}
			if rapid.Bool().Draw(t, "conditional") {
				since := mailbox.ModSeq(rapid.Uint64Range(0, 110).Draw(t, "since"))
				u.UnchangedSince = &since
			}
			known, after := s.Keywords, slices.Clone(s.messages)
			flags, changed, modified := spell(u.Flags, &known), false, imap.UIDSet(nil)
			for i := range after {
				m := &after[i]
				if !slices.Contains(list, *m) {
					continue
				}
				if u.UnchangedSince != nil && m.ModSeq > *u.UnchangedSince {
					modified.AddNum(m.UID)
					continue
				}
				was := m.Flags
				switch u.Op {
				case imap.StoreFlagsAdd:
					m.Flags = mailbox.NewFlags(append(was.List(), flags.List()...)...)
				case imap.StoreFlagsDel:
					m.Flags = mailbox.NewFlags(slices.DeleteFunc(was.List(), func(f imap.Flag) bool { return slices.Contains(flags.List(), f) })...)
				default:
					m.Flags = flags
				}
				changed = changed || m.Flags != was
			}
			out, keywords, err := s.UpdateFlags(list, u)
			if err != nil || (out.Change != nil) != changed || !reflect.DeepEqual(out.Modified, modified) {
				t.Fatalf("%+v, %v; changed %v, modified %v", out, err, changed, modified)
			}
			if !changed { // then the mailbox must get no new keywords
				if !slices.Equal(keywords, s.Keywords) {
					t.Fatalf("the keywords are %q, want %q", keywords, s.Keywords)
				}
				continue
			}
			if u.Op == imap.StoreFlagsDel {
				known = s.Keywords
			}
			s.become(t, after, known, out.Change, keywords)
		}
	})
}

// TestUpdateFlagsRefused: no message may get too many keywords, but a message that already has too
// many may keep them.
func TestUpdateFlagsRefused(t *testing.T) {
	m := Mailbox{Keywords: []string{"long", "longer"}, Limits: Keywords{Number: 3, Length: 6, Size: 8}}
	list := []Message{{UID: 1, Flags: mailbox.NewFlags("longer", "long")}, {UID: 2, Flags: mailbox.NewFlags("longer")}}
	for _, c := range []struct {
		op    imap.StoreFlagsOp
		flags mailbox.Flags
		ok    bool
	}{
		{imap.StoreFlagsAdd, mailbox.NewFlags("a", "b"), false},
		{imap.StoreFlagsAdd, mailbox.NewFlags("longest"), false},
		{imap.StoreFlagsAdd, mailbox.NewFlags("long"), false},
		{imap.StoreFlagsAdd, mailbox.NewFlags(imap.FlagSeen), true},
		{imap.StoreFlagsDel, mailbox.NewFlags("longest", "long"), true},
	} {
		out, _, err := m.UpdateFlags(list, mailstore.FlagUpdate{Op: c.op, Flags: c.flags})
		if (err == nil) != c.ok || err != nil && mailbox.KindOf(err) != mailbox.Limit || (out.Change != nil) != c.ok {
			t.Errorf("%v %v: %+v, %v", c.op, c.flags, out, err)
		}
	}
}

func TestExpunge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := fill(t)
		list := s.pick(t)
		after := slices.DeleteFunc(slices.Clone(s.messages), func(m Message) bool { return slices.Contains(list, m) })
		c := s.Expunge(list)
		if freed := Charge(-1, list); freed != (mailbox.QuotaUsage{Storage: c.Counts.Size - s.Counts.Size, Messages: int64(c.Counts.Messages) - int64(s.Counts.Messages)}) {
			t.Fatalf("Charge returned %+v, which differs from the counts of the Change", freed)
		}
		s.become(t, after, s.Keywords, c, s.Keywords)
	})
}

// TestAdd appends new messages, and copies messages of another mailbox. It compares the results
// with the slowMailbox.
func TestAdd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, other := fill(t), fill(t)
		for range 3 {
			var list []Message
			next := s.Counts.UIDNext
			for range rapid.IntRange(1, 5).Draw(t, "appended") {
				m := Message{Size: rapid.Int64Range(0, 1000).Draw(t, "size"), Flags: anyFlags.Draw(t, "flags")}
				if rapid.Bool().Draw(t, "with UID") {
					next += imap.UID(rapid.IntRange(0, 3).Draw(t, "gap"))
					m.UID = next
				}
				next++
				list = append(list, m)
			}
			s.get(t, list, func() (Addition, error) { return s.Append(slices.Clone(list)) })
			if list = other.pick(t); len(list) == 0 {
				continue
			}
			copies := slices.Clone(list)
			for i := range copies {
				copies[i].UID = 0
			}
			s.get(t, copies, func() (Addition, error) { return s.Copy(list, rapid.Bool().Draw(t, "move")) })
		}
	})
}

// get calls the function add, which adds the messages in list to the mailbox, and checks the
// returned Addition. The messages in list have their requested UIDs, or 0.
func (s *slowMailbox) get(t *rapid.T, list []Message, add func() (Addition, error)) {
	a, err := add()
	if err != nil {
		t.Fatal(err)
	}
	known, next := s.Keywords, s.Counts.UIDNext
	for i := range list {
		m := &list[i]
		m.UID, m.Flags = max(m.UID, next), spell(m.Flags, &known)
		next = m.UID + 1
	}
	if !slices.Equal(a.Messages, list) {
		t.Fatalf("the new messages are\n%+v, want\n%+v", a.Messages, list)
	}
	s.become(t, append(slices.Clone(s.messages), list...), known, a.Change, a.Keywords)
}

// TestAddRefused: APPEND refuses messages that exceed any limit. An older version may have stored
// such messages: COPY accepts a long keyword, but not too many bytes of keywords in one message,
// and MOVE accepts both.
func TestAddRefused(t *testing.T) {
	m := Mailbox{Keywords: []string{"a"}, Limits: Keywords{Number: 2, Length: 3, Size: 6}}
	m.Counts.UIDNext = 5
	for _, c := range []struct {
		message            Message
		append, copy, move mailbox.Kind
	}{
		{message: Message{Flags: mailbox.NewFlags("A", "b")}},
		{message: Message{UID: 4}, append: mailbox.Cannot},
		{message: Message{Flags: mailbox.NewFlags("long")}, append: mailbox.Limit},
		{message: Message{Flags: mailbox.NewFlags("longest")}, append: mailbox.Limit, copy: mailbox.Limit},
		{message: Message{Flags: mailbox.NewFlags("b", "c")}, append: mailbox.Limit, copy: mailbox.Limit, move: mailbox.Limit},
	} {
		list := []Message{c.message}
		_, copied := m.Copy(list, false)
		_, moved := m.Copy(list, true)
		_, appended := m.Append(list)
		if got := [...]mailbox.Kind{mailbox.KindOf(appended), mailbox.KindOf(copied), mailbox.KindOf(moved)}; got != [...]mailbox.Kind{c.append, c.copy, c.move} {
			t.Errorf("%+v: %v", c.message, got)
		}
	}
}

func TestRenameInbox(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		inbox, to := fill(t), &slowMailbox{Line: 7}
		to.ID, to.ModSeq, to.Counts.UIDNext = mailbox.NewID(), 1, 1
		if len(inbox.messages) == 0 {
			t.Skip("nothing to move")
		}
		added, gone := inbox.RenameInbox(to.Mailbox, inbox.messages)
		to.Counts.UIDNext = inbox.Counts.UIDNext
		to.become(t, slices.Clone(inbox.messages), nil, added, nil)
		inbox.become(t, nil, nil, gone, nil)
	})
}

// TestRename compares the result of Rename with a simple model. It also applies the events one
// after the other: no two mailboxes may have the same name at any time.
func TestRename(t *testing.T) {
	names := rapid.SampledFrom([]string{"a", "a/a", "a/b", "a/a/a", "a/a/b", "a/a/a/b", "b", "b/a", "b/a/b", "ab", "INBOX"})
	rapid.Check(t, func(t *rapid.T) {
		from, to := names.Draw(t, "from"), names.Draw(t, "to")
		before, after := make(map[string]mailbox.ID), make(map[string]mailbox.ID)
		for _, name := range rapid.SliceOfDistinct(names, rapid.ID).Draw(t, "mailboxes") {
			before[name] = mailbox.NewID()
		}
		var all []mailstore.Info
		want, found := mailbox.Kind(0), false
		for _, name := range slices.Sorted(maps.Keys(before)) {
			all = append(all, mailstore.Info{ID: before[name], Name: name})
			now := name
			if name == from || strings.HasPrefix(name, from+"/") {
				now, found = to+name[len(from):], true
			}
			if after[now] != (mailbox.ID{}) {
				want = mailbox.AlreadyExists
			}
			after[now] = before[name]
		}
		if before[to] != (mailbox.ID{}) { // from may be a name that only has mailboxes below it
			want = mailbox.AlreadyExists
		}
		switch {
		case !found:
			want = mailbox.NonExistent
		case to == mailbox.Inbox || to == from:
			want = mailbox.AlreadyExists
		case strings.HasPrefix(to, from+"/"):
			want = mailbox.Cannot
		}
		events, err := Rename("test", all, from, to)
		if mailbox.KindOf(err) != want || (err == nil) != (len(events) > 0) {
			t.Fatalf("%q to %q among %v: %v, want %v", from, to, slices.Sorted(maps.Keys(before)), err, want)
		}
		if err != nil {
			return
		}
		for _, e := range events { // no name may be used twice at any time
			if before[e.OldName] != e.Mailbox || before[e.Name] != (mailbox.ID{}) {
				t.Fatalf("%+v at %v", e, before)
			}
			delete(before, e.OldName)
			before[e.Name] = e.Mailbox
		}
		if !maps.Equal(before, after) {
			t.Fatalf("%v, want %v", before, after)
		}
	})
}
