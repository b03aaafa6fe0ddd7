package block

import (
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/format/uidset"
)

// A sample is a message for tests: the lines of its header and of its body.
type sample struct {
	uid    imap.UID
	header []string
	body   []string // each is continued by the next one
	any    bool
}

var everything = imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}

// samples draws messages with ascending UIDs. Some are long enough for several columns.
func samples(t *rapid.T, first imap.UID) (list []sample) {
	letters := rapid.SampledFrom([]string{"a", "b", "c", "d", "ab", "cd", "e", "ü", "漢", "п", "\n", " "})
	text := func(label string) string {
		return strings.Join(rapid.SliceOfN(letters, 0, 40).Draw(t, label), "")
	}
	for i := range rapid.IntRange(0, 12).Draw(t, "messages") {
		m := sample{uid: first + imap.UID(i*rapid.IntRange(1, 3).Draw(t, "distance")), any: rapid.IntRange(0, 9).Draw(t, "any") == 0}
		if n := len(list); n > 0 && m.uid <= list[n-1].uid {
			m.uid = list[n-1].uid + 1
		}
		m.header = []string{text("header"), text("header")}
		m.body = []string{text("body"), filler(rapid.SampledFrom([]int{0, 0, 0, 3000, 20_000}).Draw(t, "filler"), uint32(m.uid)), text("end")}
		list = append(list, m)
	}
	return list
}

// filler returns text with many different sequences.
func filler(n int, seed uint32) string {
	b := make([]byte, n)
	for i := range b {
		seed = seed*1664525 + 1013904223
		b[i] = 'f' + byte(seed>>24)%20
	}
	return string(b)
}

func write(w *Writer, b *Block, list []sample) {
	for _, m := range list {
		if m.any {
			b.AddAny(m.uid)
			continue
		}
		for _, s := range m.header {
			w.Add(Header, []byte(s), false)
		}
		for i, s := range m.body {
			w.Add(Body, []byte(s), i > 0)
		}
		w.Finish(b, m.uid)
	}
}

// stored encodes b. It returns the head as Decode reads it, and the encoded parts by their numbers.
func stored(t rapid.TB, b *Block) (*Head, map[int][]byte) {
	h, err := Decode(b.Head.AppendBinary(nil))
	if err != nil {
		t.Fatal(err)
	}
	parts := make(map[int][]byte)
	for n := range h.Parts() {
		parts[n] = b.AppendPart(nil, n)
	}
	return h, parts
}

func find(t rapid.TB, h *Head, parts map[int][]byte, c *Condition) imap.UIDSet {
	chosen := make(map[int][]byte)
	for _, n := range h.PartsFor(c) {
		chosen[n] = parts[n]
	}
	uids, err := h.Find(c, chosen)
	if err != nil {
		t.Fatal(err)
	}
	return uids
}

// TestFind: each message is found by any part of any of its lines, even after its block was stored,
// read again and merged with another block.
func TestFind(t *testing.T) {
	var w Writer
	rapid.Check(t, func(t *rapid.T) {
		var first, second, both Block
		list := samples(t, 1)
		write(&w, &first, list)
		more := samples(t, 1000)
		write(&w, &second, more)
		gone := imap.UID(rapid.IntRange(1, 1010).Draw(t, "gone"))
		live := uidset.Subtract(everything, imap.UIDSet{{Start: gone, Stop: gone}})
		for _, b := range []*Block{&first, &second} {
			h, parts := stored(t, b)
			again, err := h.Load(func(n int) ([]byte, error) { return parts[n], nil })
			if err != nil {
				t.Fatal(err)
			}
			both.Append(again, live)
		}
		h, parts := stored(t, &both)
		for _, m := range append(list, more...) {
			if m.uid == gone {
				if h.UIDs.Contains(gone) || h.Any.Contains(gone) {
					t.Fatal("a removed message is there")
				}
				continue
			}
			for side, text := range [2]string{strings.Join(m.header, "\n"), strings.Join(m.body, "")} {
				at := rapid.IntRange(0, len(text)).Draw(t, "at")
				term, _, _ := strings.Cut(text[at:min(len(text), at+rapid.IntRange(0, 100).Draw(t, "length"))], "\n")
				for _, c := range []*Condition{
					Contains(term, Side(side)), Contains(term, Header, Body),
					All(Contains(term, Side(side)), Contains(term, Body, Header)), AnyOf(Contains("nowhere", Body), Contains(term, Side(side))),
				} {
					if !find(t, h, parts, c).Contains(m.uid) {
						t.Fatalf("%q is not found on side %d of message %d", term, side, m.uid)
					}
					if !find(t, h, parts, c.Within(5)).Contains(m.uid) {
						t.Fatalf("%q is not found with few rows", term)
					}
				}
			}
		}
		if missing := both.Missing(&first); len(missing) > 0 {
			t.Fatalf("text is missing in %v", missing)
		}
	})
}

// TestExclude: a search for a term finds the message that has it, but few of the others. A search
// of headers does not find a term of the body.
func TestExclude(t *testing.T) {
	var w Writer
	var b Block
	for i := range 500 {
		w.Add(Header, []byte(filler(2000, uint32(i))), false)
		w.Add(Body, []byte(filler(3000, uint32(i+1000))), false)
		if i == 77 {
			w.Add(Body, []byte("invoice\ncontract"), false)
		}
		w.Finish(&b, imap.UID(i+1))
	}
	h, parts := stored(t, &b)
	for _, tt := range []struct {
		c    *Condition
		want bool
	}{
		{Contains("invoice", Body), true},
		{Contains("invoice", Header, Body), true},
		{Contains("invoice", Header), false},
		{Contains("offers", Body), false},
		{All(Contains("invoice", Body), Contains("contract", Body)), true},
		{All(Contains("invoice", Body), Contains("offers", Body)), false},
		{AnyOf(Contains("invoice", Body), Contains("offers", Body)), true},
	} {
		found := find(t, h, parts, tt.c)
		if found.Contains(78) != tt.want || uidset.Count(found) > 20 {
			t.Errorf("%d messages were found, the one with the term among them: %v", uidset.Count(found), found.Contains(78))
		}
	}
	if c := AnyOf(Contains("invoice", Body), Contains("of", Body)); c != nil {
		t.Error("a term of two letters excludes messages")
	}
}

// TestManyFields: a header of many short fields needs several columns, so that terms still exclude
// messages. Mails often have ten KB of such fields.
func TestManyFields(t *testing.T) {
	var w Writer
	var b Block
	for i := range 100 {
		for n := range 100 {
			w.Add(Header, []byte(filler(100, uint32(i*100+n))), false)
		}
		w.Add(Body, []byte("hello"), false)
		w.Finish(&b, imap.UID(i+1))
	}
	h, parts := stored(t, &b)
	if found := find(t, h, parts, Contains("invoice", Header, Body)); uidset.Count(found) > 20 {
		t.Errorf("%d of 100 messages may have a word that none has", uidset.Count(found))
	}
	for n := range 100 {
		if !find(t, h, parts, Contains(filler(100, uint32(4200+n)), Header)).Contains(43) {
			t.Fatalf("field %d is not found", n)
		}
	}
}

// TestMissing: Missing returns the messages of which the index lacks some text.
func TestMissing(t *testing.T) {
	var w Writer
	var b, fresh Block
	list := []sample{{uid: 3, body: []string{"one text"}}, {uid: 5, body: []string{"another text"}}, {uid: 9, body: []string{filler(9000, 1)}}}
	write(&w, &b, list)
	list[1].body[0] += "s"
	list[2].body[0] += filler(5000, 2)
	write(&w, &fresh, list)
	if got := b.Missing(&fresh); !slices.Equal(got, imap.UIDSet{{Start: 5, Stop: 5}, {Start: 9, Stop: 9}}) {
		t.Error(got)
	}
}

// TestLongest: a message with too much text for the index is a result of every search.
func TestLongest(t *testing.T) {
	var w Writer
	var b Block
	w.Add(Body, []byte(filler(3_000_000, 1)), false)
	w.Finish(&b, 7)
	w.Add(Body, []byte("short"), false)
	w.Finish(&b, 8)
	h, parts := stored(t, &b)
	if got := find(t, h, parts, Contains("nothing", Body)); !slices.Equal(got, imap.UIDSet{{Start: 7, Stop: 7}}) {
		t.Error(got)
	}
}

// TestDamage: reading a block with a changed byte returns ErrCorrupt.
func TestDamage(t *testing.T) {
	var w Writer
	var b Block
	write(&w, &b, []sample{{uid: 1, body: []string{filler(5000, 1)}}, {uid: 2}})
	c := Contains("anything", Body)
	rapid.Check(t, func(t *rapid.T) {
		h, parts := stored(t, &b)
		list := h.PartsFor(c)
		n := list[rapid.IntRange(0, len(list)-1).Draw(t, "part")]
		chosen := make(map[int][]byte)
		for _, n := range list {
			chosen[n] = parts[n]
		}
		parts[n][rapid.IntRange(0, len(parts[n])-1).Draw(t, "at")] ^= byte(rapid.IntRange(1, 255).Draw(t, "change"))
		if _, err := h.Find(c, chosen); err != ErrCorrupt {
			t.Fatal(err)
		}
		if _, err := h.Load(func(n int) ([]byte, error) { return parts[n], nil }); err != ErrCorrupt {
			t.Fatal(err)
		}
		head := b.Head.AppendBinary(nil)
		head[rapid.IntRange(0, len(head)-1).Draw(t, "at")] ^= 1
		if _, err := Decode(head); err != ErrCorrupt {
			t.Fatal(err)
		}
	})
}

// FuzzDecode: for any bytes with a valid checksum, Decode returns a Head or an error, and never
// panics.
func FuzzDecode(f *testing.F) {
	var w Writer
	var b Block
	write(&w, &b, []sample{{uid: 1, body: []string{filler(5000, 1)}}, {uid: 2, any: true}, {uid: 4, header: []string{filler(9000, 2)}}})
	head := b.Head.AppendBinary(nil)
	f.Add(head[:len(head)-4])
	f.Add([]byte{version, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f, 0, 4})
	f.Fuzz(func(t *testing.T, data []byte) {
		h, err := Decode(appendChecksum(data, 0, -1))
		if err != nil {
			return
		}
		again, err := Decode(h.AppendBinary(nil))
		if err != nil || again.Columns() != h.Columns() || again.Parts() != h.Parts() {
			t.Fatalf("%v: %d columns, want %d", err, again.Columns(), h.Columns())
		}
		c := Contains("some text", Header, Body)
		if len(h.PartsFor(c)) > 0 {
			if _, err := h.Find(c, nil); err != ErrCorrupt {
				t.Fatal(err)
			}
		}
	})
}

func BenchmarkWriter(b *testing.B) {
	text := []byte(strings.Repeat("Received: from somewhere by here with a long line of words\n", 1) + filler(5000, 1))
	b.SetBytes(int64(len(text)))
	var w Writer
	block := new(Block)
	uid := imap.UID(0)
	for b.Loop() {
		w.Add(Body, text, false)
		uid++
		w.Finish(block, uid)
		if block.Full() {
			block = new(Block)
		}
	}
}
