package tracker

import (
	"slices"
	"sync"
	"testing"

	"github.com/emersion/go-imap/v2"
)

// TestFlags shows that flags are read from the store only once, and are up to date after each
// change.
func TestFlags(t *testing.T) {
	set, store := newSet(t)
	store.add(700, 0)
	store.add(300, 100_000, imap.FlagSeen, "A")
	c := openClient(t, set, store)
	check := func(reads int) {
		t.Helper()
		before := store.count("Page")
		var rows []FlagRow
		var err error
		for from := uint32(1); from <= uint32(len(c.msgs)); from += 500 {
			set, _ := c.view.Resolve(imap.SeqSet{{Start: from, Stop: min(from+499, uint32(len(c.msgs)))}})
			if rows, err = c.view.Flags(t.Context(), set.UIDs, rows); err != nil {
				t.Fatal(err)
			}
		}
		if len(rows) != len(c.msgs) {
			t.Fatalf("%d rows, want %d", len(rows), len(c.msgs))
		}
		for i, r := range rows {
			m := store.msgs[r.UID]
			if r.UID != c.msgs[i] || int(r.Number) != i+1 || r.Flags != m.flags || r.ModSeq != m.modseq {
				t.Fatalf("row %d is %+v, the message %+v", i, r, m)
			}
		}
		if n := store.count("Page") - before; n != reads {
			t.Errorf("%d pages were read, want %d", n, reads)
		}
	}
	check(2)
	check(0)
	store.flag([]imap.UID{1, 2, 600, 100_800}, imap.FlagDeleted, "B")
	store.expunge(3, 700, 100_701)
	store.add(2, 0, imap.FlagDraft)
	store.add(1, 5000)
	c.flush(t, true, 100)
	check(1) // the block of the new message
	check(0)

	set.mu.Lock()
	set.Budget = 1
	set.mu.Unlock()
	other := openClient(t, set, store)
	other.view.Close()
	set.updateMemory(c.view.t, 1000, 1000)
	if c.view.t.cache != nil {
		t.Error("the cache is larger than the budget")
	}
	check(2) // each call reads again, because the cache does not stay
	if rows, err := c.view.Flags(t.Context(), imap.UIDSet{{Start: 200_000, Stop: 300_000}}, nil); err != nil || len(rows) != 0 {
		t.Errorf("flags of nothing: %v, %v", rows, err)
	}
}

// TestFlagsOfBusyMailbox shows that flags are returned even if the mailbox changes during each
// read.
func TestFlagsOfBusyMailbox(t *testing.T) {
	set, store := newSet(t)
	store.add(2000, 0)
	c := openClient(t, set, store)
	n := imap.UID(0)
	store.hook(nil, func(op string) {
		if op == "Page" {
			n++
			store.flag([]imap.UID{n, 1000 + n}, imap.FlagFlagged)
		}
	})
	rows, err := c.view.Flags(t.Context(), imap.UIDSet{{Start: 100, Stop: 1800}}, nil)
	if err != nil || len(rows) != 1701 {
		t.Fatalf("%d rows, %v", len(rows), err)
	}
	for i, r := range rows {
		if int(r.UID) != 100+i || int(r.Number) != 100+i {
			t.Fatalf("row %d is %+v", i, r)
		}
	}
	store.hook(nil, nil)
	c.flush(t, true, 100)
	c.same(t)
	// The cache must not contain flags read before a change.
	if rows, err = c.view.Flags(t.Context(), imap.UIDSet{{Start: 1, Stop: 2000}}, nil); err != nil || len(rows) != 2000 {
		t.Fatalf("%d rows, %v", len(rows), err)
	}
	for _, r := range rows {
		if r.Flags != store.flagsOf(r.UID) {
			t.Fatalf("UID %d has %v, want %v", r.UID, r.Flags, store.flagsOf(r.UID))
		}
	}
}

// TestManyKindsOfFlags shows that the cache does not keep all sets of flags for ever.
func TestManyKindsOfFlags(t *testing.T) {
	set, store := newSet(t)
	store.add(2, 0)
	c := openClient(t, set, store)
	for i := range maxDistinct + 100 {
		store.flag([]imap.UID{1}, imap.Flag([]byte{'k', 'a' + byte(i%26), 'a' + byte(i/26%26), 'a' + byte(i/676)}))
		if i%500 == 0 {
			if _, err := c.view.Flags(t.Context(), imap.UIDSetNum(1, 2), nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	if n := len(c.view.t.cache.sets); n > maxDistinct {
		t.Errorf("%d sets are kept", n)
	}
	c.flush(t, true, 10)
	c.same(t)
}

// TestFlagsOfPartlyCachedMailbox asks for the flags of a busy mailbox, with each combination of cached
// blocks. Each message must have its row: a client would take a missing one for an expunge, or never
// learn of its new flags.
func TestFlagsOfPartlyCachedMailbox(t *testing.T) {
	const (
		blocks   = 5
		messages = (blocks-1)<<blockShift + 20 // leaves room in the last block
	)
	disturbances := map[string]func(*fakeStore, *tracker){
		"newer rows": func(store *fakeStore, _ *tracker) { store.newerPages = true },
		"a change during each read": func(store *fakeStore, _ *tracker) {
			store.hook(nil, func(string) { store.flag([]imap.UID{1}, imap.FlagFlagged) })
		},
		"more new messages than fit into the page": func(store *fakeStore, _ *tracker) {
			store.newerPages = true
			burst := sync.OnceFunc(func() { store.add(loadSlack+20, 0) })
			store.hook(func(string) { burst() }, nil)
		},
		"the cache is dropped during a read": func(store *fakeStore, tr *tracker) {
			store.newerPages = true
			store.hook(nil, func(string) { tr.dropCache() })
		},
	}
	requests := []imap.UIDSet{
		{{Start: 1, Stop: messages}},
		{{Start: 100, Stop: 130}, {Start: 300, Stop: 300}, {Start: 400, Stop: 520}},
	}
	for name, disturb := range disturbances {
		t.Run(name, func(t *testing.T) {
			for cached := range 1 << blocks {
				for _, uids := range requests {
					set, store := newSet(t)
					store.add(messages, 0)
					view := openClient(t, set, store).view
					cacheBlocks(t, view, cached)
					disturb(store, view.t)

					rows, err := view.Flags(t.Context(), uids, nil)
					var got []imap.UID
					for _, r := range rows {
						got = append(got, r.UID)
					}
					if want, _ := uids.Nums(); err != nil || !slices.Equal(got, want) {
						t.Fatalf("cached blocks %05b, UIDs %v: %d rows for %v, %v", cached, uids, len(got), imap.UIDSetNum(got...), err)
					}
				}
			}
		})
	}
}

// cacheBlocks loads the flags of the blocks whose bits are set.
func cacheBlocks(t *testing.T, view *View, bits int) {
	t.Helper()
	for block := uint32(0); bits>>block != 0; block++ {
		if bits>>block&1 == 0 {
			continue
		}
		first, _ := span(block)
		if _, err := view.Flags(t.Context(), imap.UIDSetNum(first), nil); err != nil {
			t.Fatal(err)
		}
	}
}
