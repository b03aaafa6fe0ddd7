package storetest

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// RunIndex runs the tests for stores that have a search index. open is the same function as for
// Run.
func RunIndex(t *testing.T, open func(t *testing.T, o Options) mailstore.Store) {
	for name, test := range map[string]func(indexed){
		"change":    testIndexChange,
		"large":     testIndexLarge,
		"writers":   testIndexWriters,
		"removed":   testIndexRemoved,
		"unindexed": testUnindexed,
	} {
		t.Run(name, func(t *testing.T) {
			f := &fixture{T: t, ctx: t.Context()}
			f.told.line = make(map[mailbox.ID]uint64)
			f.store = open(t, Options{Publish: f.told.publish})
			a, inbox := f.inbox()
			test(indexed{f, f.store, a, inbox})
		})
	}
}

// An indexed is a fixture with one mailbox.
type indexed struct {
	*fixture
	mailstore.Indexes
	account mailbox.AccountID
	inbox   mailbox.ID
}

func (f indexed) index(box mailbox.ID) mailstore.Index {
	f.Helper()
	x, err := f.Index(f.ctx, box)
	f.must(err)
	return x
}

// newBlock returns a block in which each part begins with the block's name and the part's number.
func newBlock(name string, parts int) mailstore.NewIndexBlock {
	var part []byte // valid until the next call only
	return mailstore.NewIndexBlock{Head: []byte(name), Parts: parts, Part: func(n int) []byte {
		part = append(fmt.Appendf(part[:0], "%s %d ", name, n), bytes.Repeat([]byte{'x'}, 900)...)
		return part
	}}
}

// checkParts reads some parts of a block and checks their contents.
func (f indexed) checkParts(b mailstore.IndexBlock, parts ...int) {
	f.Helper()
	var list []mailstore.IndexPart
	for _, n := range parts {
		list = append(list, mailstore.IndexPart{Block: b.ID, Part: n})
	}
	seen := 0
	f.must(f.IndexParts(f.ctx, f.inbox, list, func(p mailstore.IndexPart, data []byte) {
		seen++
		if want := fmt.Sprintf("%s %d ", b.Head, p.Part); p.Block != b.ID || !bytes.HasPrefix(data, []byte(want)) {
			f.Errorf("part %+v is %.20q, want %q", p, data, want)
		}
	}))
	if seen != len(parts) {
		f.Errorf("block %s: %d parts, want %d", b.Head, seen, len(parts))
	}
}

// testIndexChange: a change of an index takes effect as a whole, and is refused if the writer does
// not know the index's latest version.
func testIndexChange(f indexed) {
	f.fill(f.inbox, 3)
	if x := f.index(f.inbox); x.Version != 0 || x.Done != 0 || x.UIDNext != 4 || len(x.Blocks) > 0 {
		f.Errorf("before the first change: %+v", x)
	}
	first := mailstore.IndexChange{Done: 2, Add: []mailstore.NewIndexBlock{newBlock("a", 3), newBlock("b", 1), newBlock("none", 0)}}
	f.must(f.ChangeIndex(f.ctx, f.inbox, first))
	x := f.index(f.inbox)
	if x.Version == 0 || x.Done != 2 || len(x.Blocks) != 3 || x.Blocks[0].Size < 2700 || x.Blocks[2].Size != 0 {
		f.Fatalf("after the first change: %+v", x)
	}
	f.checkParts(x.Blocks[0], 2, 0, 1)
	f.checkParts(x.Blocks[1], 0)
	f.kind(f.ChangeIndex(f.ctx, f.inbox, first), mailbox.InUse)

	f.must(f.ChangeIndex(f.ctx, f.inbox, mailstore.IndexChange{
		Version: x.Version,
		Done:    3,
		Add:     []mailstore.NewIndexBlock{newBlock("c", 2)},
		Remove:  []int64{x.Blocks[0].ID, x.Blocks[2].ID},
	}))
	f.kind(f.ChangeIndex(f.ctx, f.inbox, mailstore.IndexChange{Version: x.Version}), mailbox.InUse)
	y := f.index(f.inbox)
	if y.Version == x.Version || y.Done != 3 || len(y.Blocks) != 2 || y.Blocks[0].ID != x.Blocks[1].ID || string(y.Blocks[1].Head) != "c" {
		f.Errorf("after the second change: %+v", y)
	}
	f.checkParts(y.Blocks[1], 1, 0)
	missing := []mailstore.IndexPart{{Block: y.Blocks[1].ID, Part: 7}, {Block: 1 << 40}}
	f.must(f.IndexParts(f.ctx, f.inbox, missing, func(p mailstore.IndexPart, _ []byte) {
		f.Errorf("%+v exists", p)
	}))
}

// testIndexLarge: a block may have thousands of parts.
func testIndexLarge(f indexed) {
	const parts = 8192
	blocks := []mailstore.NewIndexBlock{newBlock("large", parts), newBlock("small", 2)}
	f.must(f.ChangeIndex(f.ctx, f.inbox, mailstore.IndexChange{Done: 9, Add: blocks}))
	x := f.index(f.inbox)
	f.checkParts(x.Blocks[0], 0, 4711, parts-1)
	f.checkParts(x.Blocks[1], 0, 1)
	f.must(f.ChangeIndex(f.ctx, f.inbox, mailstore.IndexChange{Version: x.Version, Remove: []int64{x.Blocks[0].ID}}))
	if y := f.index(f.inbox); len(y.Blocks) != 1 {
		f.Errorf("%d blocks, want 1", len(y.Blocks))
	}
}

// testIndexWriters: if several writers change the same version, only one of them succeeds.
func testIndexWriters(f indexed) {
	const writers = 8
	errs := make(chan error, writers)
	for i := range writers {
		go func() {
			blocks := []mailstore.NewIndexBlock{newBlock(fmt.Sprint(i), 1000)}
			errs <- f.ChangeIndex(f.ctx, f.inbox, mailstore.IndexChange{Done: imap.UID(i), Add: blocks})
		}()
	}
	done := 0
	for range writers {
		if err := <-errs; err == nil {
			done++
		} else {
			f.kind(err, mailbox.InUse)
		}
	}
	x := f.index(f.inbox)
	if done != 1 || len(x.Blocks) != 1 || string(x.Blocks[0].Head) != fmt.Sprint(x.Done) {
		f.Fatalf("%d writers succeeded: %+v", done, x)
	}
	f.checkParts(x.Blocks[0], 0, 999)
}

// testIndexRemoved: an index is removed with its mailbox, and stays when the mailbox is renamed.
func testIndexRemoved(f indexed) {
	box := f.create(f.account, "work")
	f.must(f.ChangeIndex(f.ctx, box.ID, mailstore.IndexChange{Done: 1, Add: []mailstore.NewIndexBlock{newBlock("a", 1)}}))
	f.must(f.store.Rename(f.ctx, f.account, "work", "play"))
	if x := f.index(box.ID); len(x.Blocks) != 1 {
		f.Errorf("after a rename: %+v", x)
	}
	f.must(f.store.Delete(f.ctx, f.account, "play"))
	_, err := f.Index(f.ctx, box.ID)
	f.kind(err, mailbox.NonExistent)
	f.kind(f.ChangeIndex(f.ctx, box.ID, mailstore.IndexChange{}), mailbox.NonExistent)
	if x := f.index(f.create(f.account, "play").ID); x.Version != 0 || len(x.Blocks) != 0 {
		f.Errorf("a new mailbox has the index of a deleted mailbox with the same name: %+v", x)
	}
}

// testUnindexed: Unindexed lists the mailboxes with at least 3 unindexed messages, page by page.
func testUnindexed(f indexed) {
	var want []mailbox.ID
	source := f.shard(f.account)
	for i, n := range []int{0, 2, 3, 5, 5} {
		box := f.create(f.account, fmt.Sprint("box", i)).ID
		f.fill(box, n)
		if i == 4 {
			f.must(f.ChangeIndex(f.ctx, box, mailstore.IndexChange{Done: 3}))
		} else if n >= 3 {
			want = append(want, box)
		}
	}
	slices.SortFunc(want, func(a, b mailbox.ID) int { return bytes.Compare(a[:], b[:]) })
	var got []mailbox.ID
	for after := (mailbox.ID{}); ; {
		list, err := f.Unindexed(f.ctx, source, after, 3, 1)
		f.must(err)
		if len(list) == 0 {
			break
		}
		got = append(got, list...)
		after = list[len(list)-1]
	}
	f.equal("unindexed mailboxes", got, want)
}
