package uidset

import (
	"math"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"
)

// uidSets generates static sets of small UIDs: ascending and disjoint, adjacent or not.
func uidSets() *rapid.Generator[imap.UIDSet] {
	return rapid.Custom(func(t *rapid.T) imap.UIDSet {
		var set imap.UIDSet
		next := imap.UID(0)
		for range rapid.IntRange(0, 6).Draw(t, "ranges") {
			start := next + imap.UID(rapid.IntRange(1, 5).Draw(t, "gap"))
			stop := start + imap.UID(rapid.IntRange(0, 5).Draw(t, "length"))
			set = append(set, imap.UIDRange{Start: start, Stop: stop})
			next = stop
		}
		return set
	})
}

// list returns all UIDs of a static set.
func list(set imap.UIDSet) (uids []imap.UID) {
	for _, r := range set {
		for u := r.Start; u <= r.Stop; u++ {
			uids = append(uids, u)
		}
	}
	return uids
}

// TestArithmetic compares Intersect, Subtract and Count with the same operations on lists of UIDs.
func TestArithmetic(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := uidSets().Draw(t, "a"), uidSets().Draw(t, "b")
		in := list(b)
		var both, rest []imap.UID
		for _, u := range list(a) {
			if slices.Contains(in, u) {
				both = append(both, u)
			} else {
				rest = append(rest, u)
			}
		}
		if got := list(Intersect(a, b)); !slices.Equal(got, both) {
			t.Fatalf("Intersect(%v, %v) = %v, want %v", a, b, got, both)
		}
		if got := list(Subtract(a, b)); !slices.Equal(got, rest) {
			t.Fatalf("Subtract(%v, %v) = %v, want %v", a, b, got, rest)
		}
		if got := Count(a); got != uint32(len(list(a))) {
			t.Fatalf("Count(%v) = %d", a, got)
		}
	})
}

func TestEnds(t *testing.T) {
	all := imap.UIDSet{{Start: 1, Stop: math.MaxUint32}}
	top := imap.UIDSet{{Start: math.MaxUint32 - 1, Stop: math.MaxUint32}}
	if got := Intersect(all, top); !slices.Equal(got, top) {
		t.Errorf("Intersect at the top: %v", got)
	}
	if got := Subtract(all, top); !slices.Equal(got, imap.UIDSet{{Start: 1, Stop: math.MaxUint32 - 2}}) {
		t.Errorf("Subtract at the top: %v", got)
	}
	if got := Subtract(all, all); len(got) != 0 {
		t.Errorf("Subtract all: %v", got)
	}
	if got := Count(all); got != math.MaxUint32 {
		t.Errorf("Count of all: %d", got)
	}
}

func TestStatic(t *testing.T) {
	for _, test := range []struct{ in, want imap.UIDSet }{
		{imap.UIDSet{{Start: 3, Stop: 0}}, imap.UIDSet{{Start: 3, Stop: math.MaxUint32}}},
		{imap.UIDSet{{Start: 0, Stop: 0}}, imap.UIDSet{{Start: math.MaxUint32, Stop: math.MaxUint32}}},
		{imap.UIDSet{{Start: 5, Stop: 7}, {Start: 9, Stop: 0}}, imap.UIDSet{{Start: 5, Stop: 7}, {Start: 9, Stop: math.MaxUint32}}},
	} {
		if got := Static(test.in); !slices.Equal(got, test.want) {
			t.Errorf("Static(%v) = %v, want %v", test.in, got, test.want)
		}
	}
}

// TestAdd compares the results of Add with those of go-imap.
func TestAdd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		uids := rapid.SliceOfDistinct(rapid.Uint32Range(1, 100), rapid.ID).Draw(t, "uids")
		slices.Sort(uids)
		var got, want imap.UIDSet
		for _, uid := range uids {
			Add(&got, imap.UID(uid))
			want.AddNum(imap.UID(uid))
		}
		if !slices.Equal(got, want) || Count(got) != uint32(len(uids)) {
			t.Fatalf("%v has %d, want %v", got, Count(got), want)
		}
	})
}

// TestSets compares Of, Merge and Above with the same operations on lists of UIDs.
func TestSets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a, b := uidSets().Draw(t, "a"), uidSets().Draw(t, "b")
		both := slices.Concat(a, b)
		var want imap.UIDSet
		want.AddSet(a)
		want.AddSet(b)
		if got := Of(list(both)...); !slices.Equal(got, want) {
			t.Fatalf("Of(%v) = %v, want %v", both, got, want)
		}
		if got := Merge(slices.Clone(both)); !slices.Equal(got, want) {
			t.Fatalf("Merge(%v) = %v, want %v", both, got, want)
		}
		uid := imap.UID(rapid.IntRange(0, 60).Draw(t, "uid"))
		rest := slices.DeleteFunc(list(a), func(u imap.UID) bool { return u <= uid })
		if got := list(Above(a, uid)); !slices.Equal(got, rest) {
			t.Fatalf("Above(%v, %d) = %v, want %v", a, uid, got, rest)
		}
	})
	top := imap.UIDSet{{Start: 5, Stop: math.MaxUint32}, {Start: 1, Stop: 3}}
	if got := Merge(top); !slices.Equal(got, imap.UIDSet{{Start: 1, Stop: 3}, {Start: 5, Stop: math.MaxUint32}}) {
		t.Errorf("Merge at the top: %v", got)
	}
}

// TestEncoding: a decoded set equals the encoded one, even if more bytes follow. Truncated input is
// refused.
func TestEncoding(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		set, more := uidSets().Draw(t, "set"), rapid.SliceOf(rapid.Byte()).Draw(t, "more")
		b := AppendEncoded(nil, set)
		got, rest, ok := Decode(append(b, more...))
		if !ok || !slices.Equal(got, set) || (got == nil) != (len(set) == 0) || !slices.Equal(rest, more) {
			t.Fatalf("%v came back as %v, followed by %x, %v", set, got, rest, ok)
		}
		if got, rest, ok := Decode(b[:rapid.IntRange(0, len(b)-1).Draw(t, "cut")]); ok || got != nil || rest != nil {
			t.Fatalf("a truncated encoding was decoded as %v, followed by %x, %v", got, rest, ok)
		}
	})
}

func TestMalformed(t *testing.T) {
	top := AppendEncoded(nil, imap.UIDSet{{Start: 1, Stop: math.MaxUint32}})
	if _, _, ok := Decode(top); !ok {
		t.Error("the set of all")
	}
	for name, b := range map[string][]byte{
		"nothing":              {},
		"more ranges than fit": {0xff, 0xff, 0xff, 0xff, 0x0f, 1, 1},
		"UID 0":                {1, 0, 0},
		"a range twice":        {2, 1, 0, 0, 0},
		"beyond the last UID":  append(top[:len(top)-1:len(top)-1], 0x1f),
		"a range too many":     append([]byte{2}, append(top[1:len(top):len(top)], 1, 0)...),
		"an endless number":    {1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 1, 0},
	} {
		if set, _, ok := Decode(b); ok {
			t.Errorf("%s: %v", name, set)
		}
	}
}
