package migration

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// testAccount returns an account on a server whose names begin with "INBOX.".
func testAccount() inventory {
	return inventory{boxes: []imapimport.Mailbox{{
		Name: "INBOX.Lists", Delimiter: ".", LocalName: "INBOX/Lists", Path: "Lists", Subscribed: true,
		UIDValidity: 7, UIDNext: 10, ModSeq: 50, Exists: 2,
		Messages: []imapimport.Message{
			{UID: 3, Size: 100, ModSeq: 20, Flags: mailbox.Flags{Keywords: "Work"}},
			{UID: 5, Size: 200, ModSeq: 50},
		},
	}}}
}

func TestCompare(t *testing.T) {
	type change = func(target *inventory, b *imapimport.Mailbox)
	renumber := func(b *imapimport.Mailbox) { b.Messages[0].UID, b.Messages[1].UID = 5, 3 }
	for _, c := range []struct {
		want   string // in the result; empty: no finding at all
		change change
	}{
		{"", func(*inventory, *imapimport.Mailbox) {}},
		{"", func(_ *inventory, b *imapimport.Mailbox) { b.Messages[0].Flags.Keywords = "WORK" }},
		{"", func(_ *inventory, b *imapimport.Mailbox) { b.ModSeq, b.Messages[1].ModSeq = 0, 0 }},
		{"", func(_ *inventory, b *imapimport.Mailbox) { b.ModSeq, b.UIDNext = 51, 11 }},
		{"", func(v *inventory, _ *imapimport.Mailbox) { v.boxes = append(v.boxes, imapimport.Mailbox{Name: "Junk"}) }},
		{"Junk: only at the target", func(v *inventory, _ *imapimport.Mailbox) {
			v.boxes = append(v.boxes, imapimport.Mailbox{Name: "Junk", Exists: 1})
		}},
		{"INBOX/Lists: missing at the target", func(v *inventory, _ *imapimport.Mailbox) { v.boxes = nil }},
		{"not subscribed", func(_ *inventory, b *imapimport.Mailbox) { b.Subscribed = false }},
		{"UIDNEXT falls", func(_ *inventory, b *imapimport.Mailbox) { b.UIDNext = 9 }},
		{"", func(_ *inventory, b *imapimport.Mailbox) { b.UIDNext = 0 }},
		{"HIGHESTMODSEQ falls", func(_ *inventory, b *imapimport.Mailbox) { b.ModSeq = 49 }},
		{"lower mod-sequence: UID 3", func(_ *inventory, b *imapimport.Mailbox) { b.Messages[0].ModSeq = 19 }},
		{"other flags: UID 3", func(_ *inventory, b *imapimport.Mailbox) { b.Messages[0].Flags = mailbox.Flags{} }},
		{"other size: UID 3,5", func(_ *inventory, b *imapimport.Mailbox) { renumber(b) }},
		{"missing at the target: UID 5", func(_ *inventory, b *imapimport.Mailbox) { b.Messages[1].UID = 9 }},
		{"only at the target: UID 9", func(_ *inventory, b *imapimport.Mailbox) { b.Messages[1].UID = 9 }},
		{"lists only 2", func(_ *inventory, b *imapimport.Mailbox) { b.Exists = 3 }},
		{"{Differences:[] NewUIDs:[INBOX/Lists] Renamed:[] NewSeparator:false NewPrefix:false NewEncoding:[]}", func(_ *inventory, b *imapimport.Mailbox) {
			renumber(b)
			b.UIDValidity, b.ModSeq = 8, 1
		}},
		{"{Differences:[] NewUIDs:[INBOX/Lists]", func(_ *inventory, b *imapimport.Mailbox) {
			slices.Reverse(b.Messages)
			b.UIDValidity = 8
		}},
		{"sizes or flags of the messages differ", func(_ *inventory, b *imapimport.Mailbox) { b.UIDValidity, b.Messages[0].Size = 8, 1 }},
		{"{Differences:[] NewUIDs:[] Renamed:[{From:INBOX/Lists To:Lists}] NewSeparator:false NewPrefix:false NewEncoding:[]}", func(_ *inventory, b *imapimport.Mailbox) {
			b.Name, b.LocalName = "Lists", "Lists"
		}},
		{"To:INBOX.Lists}] NewSeparator:true", func(v *inventory, _ *imapimport.Mailbox) { v.keepSeparator = true }},
	} {
		target := testAccount()
		c.change(&target, &target.boxes[0])
		got := fmt.Sprintf("%+v", compare(testAccount(), target))
		if c.want == "" {
			c.want = fmt.Sprintf("%+v", Comparison{})
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

func TestNamesInStore(t *testing.T) {
	for keep, want := range map[bool]int{false: 0, true: 1} {
		source := testAccount()
		source.keepSeparator = keep
		imported, err := source.asImported()
		if !compare(source, imported).NewPrefix {
			t.Errorf("keep_separator = %v: the prefix is reported as unchanged", keep)
		}
		if got := compare(source, imported).Renamed; err != nil || len(got) != want {
			t.Errorf("keep_separator = %v: got %v and %v, want %d renamed", keep, got, err, want)
		}
	}
	source := testAccount()
	source.boxes = append(source.boxes, source.boxes[0])
	_, err := source.asImported()
	wantError(t, "two folders with one name", err, `"INBOX.Lists" and "INBOX.Lists"`)
}

func TestEncodingOfNames(t *testing.T) {
	for _, c := range []struct {
		name         string
		native, utf8 bool
		want         bool
	}{
		{"Entwürfe", true, false, true},
		{"R&D", true, false, true},
		{"Drafts\x7f", true, false, false},
		{"\u0080", true, false, true},
		{"Entwürfe", true, true, false},
		{"Entwürfe", false, false, false},
	} {
		source := inventory{nativeUTF8: c.native, boxes: []imapimport.Mailbox{{Name: c.name, LocalName: c.name, Path: c.name, UTF8: c.utf8}}}
		imported, _ := source.asImported() // one name cannot collide
		if got := compare(source, imported).changesNames(); got != c.want {
			t.Errorf("%+v: got %v, want %v", c, got, c.want)
		}
		source.hidesUTF8 = true
		imported, _ = source.asImported()
		if compare(source, imported).changesNames() {
			t.Errorf("%+v: the name changes, although the node hides UTF8=ACCEPT", c)
		}
	}
}

func TestNewPrefixNeedsConsent(t *testing.T) {
	target := testAccount()
	target.boxes[0].Path = "INBOX/Lists"
	if c := compare(testAccount(), target); !c.NewPrefix || !c.changesNames() {
		t.Errorf("got %+v, want a new prefix", c)
	}
}

// TestCompareCounts tries all small numbers of messages that both sides count and list.
func TestCompareCounts(t *testing.T) {
	box := func(name string, uidValidity uint32, exists, listed int) []imapimport.Mailbox {
		messages := make([]imapimport.Message, listed)
		return []imapimport.Mailbox{{Name: name, LocalName: name, Path: name, UIDValidity: uidValidity, Exists: exists, Messages: messages}}
	}
	for bits := range 1 << 4 {
		fromExists, fromListed, toExists, toListed := bits&1, bits>>1&1, bits>>2&1, bits>>3&1
		source := inventory{boxes: box("A", 7, fromExists, fromListed)}
		target := inventory{boxes: box("A", 8, toExists, toListed)}
		c := compare(source, target)
		equal := fromExists <= fromListed && toExists <= toListed && fromListed == toListed
		if (c.Differences == nil) != equal || len(c.NewUIDs) != fromListed*toListed {
			t.Errorf("%+v and %+v: got %+v", source, target, c)
		}
		if c := compare(inventory{}, target); len(c.Differences) != max(toExists, toListed) {
			t.Errorf("only at the target: %+v: got %+v", target, c)
		}
	}
}

func TestNameDecidesBeforePath(t *testing.T) {
	source := []imapimport.Mailbox{{LocalName: "INBOX/A", Path: "A"}}
	target := []imapimport.Mailbox{{LocalName: "A", Path: "A"}, {LocalName: "INBOX/A", Path: "INBOX/A"}}
	if copies, others := pair(source, target); copies[0] != &target[1] || len(others) != 1 {
		t.Errorf("got the copy %v and the others %v", copies[0], others)
	}
}

func TestNamesWithoutHierarchy(t *testing.T) {
	if got := (inventory{}).nameOf(&imapimport.Mailbox{Name: "a/b"}); got != "a/b" {
		t.Errorf("got the name %q, want a/b", got)
	}
	if got := (inventory{keepSeparator: true}).separator(); got != mailbox.Delimiter {
		t.Errorf("without mailboxes: got the separator %q", got)
	}
}
