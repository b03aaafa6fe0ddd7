package sorting

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
)

// example returns a message whose values depend on its UID.
func example(uid imap.UID) Message {
	return Message{UID: uid, Size: int64(uid) * 7, Received: time.Unix(int64(uid), 0),
		Header: &message.SortData{Subject: fmt.Appendf(nil, "Re: s%d", uid%5), MessageID: fmt.Append(nil, uid)}}
}

// TestTableModel selects and adds messages in any order, like clients that search before they sort.
func TestTableModel(t *testing.T) {
	all := []Key{Arrival, Size, Subject, Ancestors}
	rapid.Check(t, func(t *rapid.T) {
		table := new(Table)
		known := map[Key]map[imap.UID]bool{}
		for _, k := range all {
			known[k] = map[imap.UID]bool{}
		}
		for range rapid.IntRange(1, 8).Draw(t, "commands") {
			uids := rapid.SliceOfDistinct(rapid.Map(rapid.IntRange(1, 20), func(n int) imap.UID { return imap.UID(n) }), rapid.ID[imap.UID]).Draw(t, "uids")
			added := slices.Clone(uids)
			slices.Sort(uids)
			keys := rapid.SliceOfNDistinct(rapid.SampledFrom(all), 1, 4, rapid.ID[Key]).Draw(t, "keys")
			s, lack := table.Select(keys, uids)
			for _, uid := range uids {
				unknown := slices.ContainsFunc(keys, func(k Key) bool { return !known[k][uid] })
				if lacks := lack != nil && lack.UIDs.Contains(uid); lacks != unknown {
					t.Fatalf("message %d: missing %t, want %t", uid, lacks, unknown)
				}
			}
			if lack != nil {
				b := NewBatch(lack.Keys)
				for _, uid := range added {
					if lack.UIDs.Contains(uid) {
						b.Add(example(uid))
					}
				}
				for _, uid := range uidset.List(lack.UIDs) {
					for _, k := range lack.Keys {
						known[k][uid] = true
					}
				}
				table = table.With([]*Batch{b})
				if s, lack = table.Select(keys, uids); lack != nil {
					t.Fatalf("%v is still missing", *lack)
				}
			}
			for i, uid := range uids {
				m := example(uid)
				for _, k := range keys {
					ok := false
					switch k {
					case Arrival:
						ok = s[k].Numbers[i] == m.Received.Unix()
					case Size:
						ok = s[k].Numbers[i] == m.Size
					case Subject:
						ok = s[k].Texts[i] == fmt.Sprintf("S%d", uid%5)
					case Ancestors:
						ok = s[k].Links[i].ID == hashID(m.Header.MessageID) && s[k].Links[i].Reply
					}
					if !ok {
						t.Fatalf("message %d has a wrong value for key %d", uid, k)
					}
				}
			}
		}
	})
}

func TestCache(t *testing.T) {
	var c Cache
	table := func(uids ...imap.UID) *Table {
		b := NewBatch([]Key{Size})
		for _, uid := range uids {
			b.Add(example(uid))
		}
		return new(Table).With([]*Batch{b})
	}
	one := table(1).Bytes()
	a, b, d := Mailbox{UIDValidity: 1}, Mailbox{UIDValidity: 2}, Mailbox{UIDValidity: 3}
	c.Put(a, table(1), 2*one)
	c.Put(b, table(1), 2*one)
	c.Get(a)
	c.Put(d, table(1), 2*one)
	for box, want := range map[Mailbox]int{a: 1, b: 0, d: 1} {
		if got := c.Get(box).Len(); got != want {
			t.Errorf("mailbox %v: got %d messages, want %d", box.UIDValidity, got, want)
		}
	}
	c.Put(a, table(1, 2, 3), 2*one)
	if c.Bytes() != int64(one) || c.Get(a).Len() != 0 || c.Get(d).Len() != 1 {
		t.Errorf("after Put with a Table that exceeds the limit, the cache has %d bytes, want only the last smaller Table", c.Bytes())
	}
}

// TestAddresses shows the texts by which addresses are compared (RFC 5256 §3, RFC 5957 §3).
func TestAddresses(t *testing.T) {
	for header, want := range map[string][2]string{
		"From: Ann Lee <ann@example.org>, bob@example.org": {"ANN", "ANN LEE"},
		"From: =?utf-8?q?=C3=84nne?= <anne@example.org>":   {"ANNE", "A\u0308NNE"},
		"From: \"\" <ann@example.org>":                     {"ANN", "ANN@EXAMPLE.ORG"},
		"From: ann":                                        {"ANN", "ANN@"},
		"From: friends: ann@example.org;":                  {"FRIENDS", "FRIENDS"},
		"From:":                                            {"", ""},
		"To: ann@example.org":                              {"", ""},
	} {
		p := message.NewParser(message.Limits{})
		fmt.Fprintf(p, "%s\r\n\r\n", header)
		var data message.SortData
		if err := message.DecodeSortData(p.Finish().AppendBinary(nil), &data); err != nil {
			t.Fatal(err)
		}
		b := NewBatch([]Key{From, DisplayFrom})
		b.Add(Message{UID: 1, Header: &data})
		s, _ := new(Table).With([]*Batch{b}).Select(b.keys, []imap.UID{1})
		if got := [2]string{s[From].Texts[0], s[DisplayFrom].Texts[0]}; got != want {
			t.Errorf("%s: got %q, want %q", header, got, want)
		}
	}
}
