package tracker

import (
	"cmp"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/msn"
)

const (
	blockShift  = 7    // UIDs are cached in blocks of 128
	maxDistinct = 4096 // most sets of flags in one cache
)

// A flagCache holds flags as of the tracker's modseq, in blocks of UIDs. A cached block has the
// flags of all its live messages. A nil flagCache is empty.
type flagCache struct {
	blocks map[uint32][]cachedFlags // key: UID >> blockShift; rows ascending by UID
	n      int                      // number of rows in all blocks
	sets   []mailbox.Flags
	number map[mailbox.Flags]uint32
}

// cachedFlags are the flags of one message.
type cachedFlags struct {
	uid    imap.UID
	set    uint32 // index into flagCache.sets
	modseq mailbox.ModSeq
}

func newFlagCache() *flagCache {
	return &flagCache{blocks: make(map[uint32][]cachedFlags), number: make(map[mailbox.Flags]uint32)}
}

// bytes estimates the memory that the cache takes.
func (c *flagCache) bytes() int64 {
	if c == nil {
		return 0
	}
	return int64(200 + 64*len(c.blocks) + 16*c.n + 120*len(c.sets))
}

// block returns the rows of a block, and whether the block is cached.
func (c *flagCache) block(b uint32) ([]cachedFlags, bool) {
	if c == nil {
		return nil, false
	}
	rows, ok := c.blocks[b]
	return rows, ok
}

// find returns the index of uid in rows, or the index at which to insert it.
func find(rows []cachedFlags, uid imap.UID) (int, bool) {
	return slices.BinarySearchFunc(rows, uid, func(r cachedFlags, uid imap.UID) int { return cmp.Compare(r.uid, uid) })
}

// intern returns the index of f in sets. It adds f if necessary.
func (c *flagCache) intern(f mailbox.Flags) uint32 {
	n, ok := c.number[f]
	if !ok {
		n = uint32(len(c.sets))
		c.sets = append(c.sets, f)
		c.number[f] = n
	}
	return n
}

// limitSets empties the cache if it has too many sets of flags. Sets that no message has any more
// would otherwise stay for ever.
func (c *flagCache) limitSets() {
	if len(c.sets) >= maxDistinct {
		*c = *newFlagCache()
	}
}

// put caches one block.
func (c *flagCache) put(b uint32, rows []cachedFlags) {
	c.n += len(rows) - len(c.blocks[b])
	c.blocks[b] = rows
}

// apply updates the cache with a Change. If exact is false, the ModSeqs of the changed messages are
// unknown, so apply drops their blocks.
func (c *flagCache) apply(ch *mailbox.Change, exact bool, x *msn.Index) {
	c.limitSets()
	if exact {
		c.setAll(ch.Added, mailbox.Flags{}, ch.ModSeq, x)
	} else {
		c.drop(ch.Added)
	}
	for _, f := range ch.Flags {
		switch {
		case !f.User.IsZero(): // private flags of one user are not cached
		case exact:
			c.setAll(f.UIDs, f.Flags, ch.ModSeq, x)
		default:
			c.drop(f.UIDs)
		}
	}
	for _, r := range ch.Expunged {
		for uid := range x.Range(r.Start, r.Stop) {
			b := uint32(uid) >> blockShift
			if i, has := find(c.blocks[b], uid); has {
				c.put(b, slices.Delete(c.blocks[b], i, i+1))
			}
		}
	}
}

// setAll sets the flags of all live messages in uids to f.
func (c *flagCache) setAll(uids imap.UIDSet, f mailbox.Flags, m mailbox.ModSeq, x *msn.Index) {
	set := c.intern(f)
	var rows []cachedFlags
	block, cached, i := ^uint32(0), false, 0 // i is probably the index in rows of the next UID
	for _, r := range uids {
		for uid := range x.Range(r.Start, r.Stop) {
			if b := uint32(uid) >> blockShift; b != block {
				block = b
				rows, cached = c.blocks[b]
			}
			has := i < len(rows) && rows[i].uid == uid
			if !has {
				i, has = find(rows, uid)
			}
			if has {
				rows[i] = cachedFlags{uid, set, m}
			} else if cached {
				rows = slices.Insert(rows, i, cachedFlags{uid, set, m})
				c.put(block, rows)
			}
			i++
		}
	}
}

// drop drops the blocks that uids touch.
func (c *flagCache) drop(uids imap.UIDSet) {
	for b, rows := range c.blocks {
		if lo, hi := span(b); uidset.Overlap(uids, imap.UIDSet{{Start: lo, Stop: hi}}) {
			c.n -= len(rows)
			delete(c.blocks, b)
		}
	}
}
