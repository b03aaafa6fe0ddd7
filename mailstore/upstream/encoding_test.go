package upstream

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/mailbox"
)

var testBox = Box{ID: mailbox.ID{1}, Account: mailbox.AccountID{2}, Line: 3}

func someChange() *mailbox.Change {
	return &mailbox.Change{Mailbox: testBox.ID, Account: testBox.Account, Line: 1 << 63, Prev: 5, ModSeq: 1<<63 - 1, Merged: true,
		Added:    imap.UIDSet{{Start: 1, Stop: 1}, {Start: 3, Stop: 300}, {Start: 1<<32 - 2, Stop: 1<<32 - 1}},
		Expunged: imap.UIDSet{{Start: 2, Stop: 2}},
		Flags: []mailbox.FlagChange{{UIDs: imap.UIDSet{{Start: 7, Stop: 9}}, Flags: mailbox.NewFlags(imap.FlagSeen, "a", "b")},
			{UIDs: imap.UIDSet{{Start: 1, Stop: 1}}}},
		Counts: mailbox.Counts{Messages: 1<<32 - 1, Unseen: 2, Deleted: 3, Size: 1<<63 - 1, DeletedSize: 4, UIDNext: 1<<32 - 1}}
}

// TestChangeEncoded checks that a Change is the same after encoding and decoding.
func TestChangeEncoded(t *testing.T) {
	for _, c := range []*mailbox.Change{someChange(), {Mailbox: testBox.ID, Account: testBox.Account},
		{Mailbox: testBox.ID, Account: testBox.Account, Line: 3, Prev: 4, ModSeq: 4, Truncated: true}} {
		b := appendChange(nil, c)
		p := newParser(b)
		if got := p.change(testBox); p.End() != nil || !reflect.DeepEqual(got, c) {
			t.Errorf("%v\n got %+v\nwant %+v", p.Err(), got, c)
		}
		for n := range b { // cut anywhere
			p := newParser(b[:n])
			if p.change(testBox); p.End() == nil {
				t.Errorf("%d octets of %x were taken for a Change", n, b)
			}
		}
	}
}

// TestEncodingRefused checks that malformed sets are refused.
func TestEncodingRefused(t *testing.T) {
	for what, text := range map[string]string{
		"UID 0":                       "010000",
		"the same UID twice":          "0201000000",
		"a UID that is too large":     "01ffffffff1f00",
		"a range that is too long":    "0102ffffffff0f",
		"fewer ranges than announced": "ffffffffffffffff7f0100",
		"a number without end":        "ffffffffffffffffffffff",
		"more ranges than announced":  "00010203",
	} {
		b, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		p := newParser(b)
		if set := p.uids(); p.End() == nil {
			t.Errorf("%s: %v", what, set)
		}
	}
}

// FuzzChange checks that each decoded Change is valid, and is the same after encoding it again.
func FuzzChange(f *testing.F) {
	f.Add(appendChange(nil, someChange()))
	f.Add([]byte{0})
	f.Fuzz(func(t *testing.T, b []byte) {
		p := newParser(b)
		c := p.change(testBox)
		if p.End() != nil {
			return
		}
		for _, set := range append([]imap.UIDSet{c.Added, c.Expunged}, flagSetsOf(c)...) {
			last := imap.UID(0)
			for _, r := range set {
				if r.Start <= last || r.Stop < r.Start {
					t.Fatalf("set %v", set)
				}
				last = r.Stop
			}
		}
		again := appendChange(nil, c)
		q := newParser(again)
		if d := q.change(testBox); q.End() != nil || !reflect.DeepEqual(c, d) || len(again) > len(b) || !bytes.Equal(again, appendChange(nil, d)) {
			t.Fatalf("%+v became %+v", c, d)
		}
	})
}

func flagSetsOf(c *mailbox.Change) (sets []imap.UIDSet) {
	for _, f := range c.Flags {
		sets = append(sets, f.UIDs)
	}
	return sets
}

// FuzzAnswer checks that no request of another node causes a panic.
func FuzzAnswer(f *testing.F) {
	f.Add(appendID([]byte{ask.Resync}, mailbox.ID{1}))
	f.Add(appendID(appendID([]byte{ask.Compare}, mailbox.ID{1}), mailbox.ID{2}))
	for _, kind := range []byte{ask.Snapshot, ask.Changes, ask.Page} {
		f.Add(append(appendID([]byte{kind}, mailbox.ID{1}), 1, 2, 3, 4))
	}
	s, _ := leading(f, filled(10, 3))
	f.Fuzz(func(t *testing.T, b []byte) {
		reply, err := s.Answer(t.Context(), "other", b)
		if err == nil && len(b) > 0 && b[0] == ask.Compare && len(reply) != 9*(len(b)-1)/16 {
			t.Errorf("%x was answered with %x", b, reply)
		}
	})
}
