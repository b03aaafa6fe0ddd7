package tracker

import (
	"context"
	"math"
	"sort"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A FlagRow is the flags of one message.
type FlagRow struct {
	Number uint32 // the client's sequence number
	UID    imap.UID
	ModSeq mailbox.ModSeq
	Flags  mailbox.Flags
}

const (
	loadRows = 1024 // approximate number of messages in one read from the store
	// maxLoadRows replaces loadRows for a caller that asks for more messages at once, because each
	// read is a command to a backend.
	maxLoadRows = 20_000
	loadSlack   = 64 // room for messages that arrive during the read
	loadTries   = 3  // reads of the same messages if the mailbox keeps changing
	// A backend with several processes may return an older state than the one that the
	// tracker knows, for example from another node's event. Then the read is repeated up to
	// oldTries times, with a pause before each.
	oldTries = 15
	oldPause = 20 * time.Millisecond
)

// Flags appends flags to dst, in ascending order of UID: one row for each live message in uids that
// the client was told of. uids must be static and ascending, and few enough for their rows to fit
// into memory. When Flags returns, the tracker has all changes that the rows are based on.
func (v *View) Flags(ctx context.Context, uids imap.UIDSet, dst []FlagRow) ([]FlagRow, error) {
	v.t.mu.Lock()
	n, told := len(dst), v.numbers.Told()
	v.t.mu.Unlock()
	if len(uids) > 0 && uids[len(uids)-1].Stop > told {
		uids = uidset.Intersect(uids, upTo(told))
	}
	dst, err := v.rows(ctx, uids, dst)
	if err != nil {
		return dst[:n], err
	}
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.number(dst, n), nil
}

// CachedFlags returns the flags of uids as far as they are cached, without sequence numbers. It does not
// ask the store. uids must be static and ascending.
func (v *View) CachedFlags(uids imap.UIDSet) []FlagRow {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	rows, _, _ := v.t.cached(uids, 1, nil)
	return rows
}

// MaybeUnseen returns uids without the messages that are known to have \Seen. It does not ask the
// store. uids must be static and ascending.
func (v *View) MaybeUnseen(uids imap.UIDSet) imap.UIDSet {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	if v.hasPrivateSeen() {
		return uids
	}
	rows, _, _ := v.t.cached(uids, 1, nil)
	var seen imap.UIDSet
	for _, r := range rows {
		if r.Flags.System&mailbox.Seen != 0 {
			uidset.Add(&seen, r.UID)
		}
	}
	return uidset.Subtract(uids, seen)
}

// number sets the sequence numbers of rows[n:], and drops the rows of expunged messages.
func (v *View) number(rows []FlagRow, n int) []FlagRow {
	kept := rows[:n]
	for _, r := range rows[n:] {
		if !v.t.index.Contains(r.UID) {
			continue
		}
		if k := len(kept); k > n && kept[k-1].UID == r.UID-1 && r.UID <= v.numbers.Told() {
			r.Number = kept[k-1].Number + 1
		} else {
			r.Number, _ = v.numbers.Number(&v.t.index, r.UID)
			if r.Number == 0 {
				continue
			}
		}
		kept = append(kept, r)
	}
	return kept
}

// rows appends the flags of the live messages in uids to dst, without sequence numbers. They come
// from the cache or from the store.
func (t *tracker) rows(ctx context.Context, uids imap.UIDSet, dst []FlagRow) ([]FlagRow, error) {
	page := t.set.pages.Get().(*mailstore.Page)
	loaded := false
	defer func() {
		t.set.pages.Put(page)
		if loaded {
			idle, cache, _ := t.memory()
			t.set.updateMemory(t, idle, cache)
		}
	}()
	from := imap.UID(1) // all lower UIDs are done
	for tries, old := 1, 0; ; tries++ {
		t.mu.Lock()
		if t.gone != nil {
			err := t.gone
			t.mu.Unlock()
			return dst, err
		}
		before := from
		var missing bool
		dst, from, missing = t.cached(uids, from, dst)
		if !missing {
			t.mu.Unlock()
			return dst, nil
		}
		if logged, ok := t.logged(uids, from, dst); ok {
			t.mu.Unlock()
			return logged, nil
		}
		if from > before {
			tries = 1
		}
		load, n := t.toLoad(uids, from)
		scattered := areScattered(uids, load, n)
		if scattered {
			load = uidset.Above(uids, from-1)
			n = int(uidset.Count(load)) + loadSlack
		}
		line, have := t.line, t.modseq
		t.mu.Unlock()

		page.Newer = false // only backends set it
		if err := t.set.Store.Page(ctx, t.box, load, mailstore.FieldFlags, n, page); err != nil {
			return dst, err
		}
		if page.Newer {
			t.markStale() // otherwise Flush would report older flags from the log after these
		}
		outdated := page.ModSeq < have
		if !outdated {
			err := t.reach(ctx, line, page.ModSeq)
			outdated = err == errNotYet
			if err != nil && !outdated {
				return dst, err
			}
		}
		if outdated {
			// The page may lack newer messages, which must not count as expunged. Or it comes from
			// a node that was the leader of a backend mailbox only for a moment, so that its
			// ModSeq means nothing. In both cases, read the page again.
			old++
			if old > oldTries {
				return dst, t.outdated()
			}
			tries = 0
			_ = pause.Sleep(ctx, oldPause)
			// The page may belong to a new Line, while the repair pauses after a failure.
			if err := t.reach(ctx, 0, 0); err != nil {
				return dst, err
			}
			continue
		}
		if !scattered {
			loaded = t.cachePage(page) || loaded
			if tries < loadTries && !page.Newer {
				continue
			}
		}
		// The page has no whole blocks, or the mailbox changes too fast for the cache. Return the rows as
		// read: Flush will tell the client of later changes.
		var last imap.UID
		dst, last = t.appendPage(uids, from, load, page, dst)
		from = last + 1
		if from == 0 { // last was the highest possible UID
			return dst, nil
		}
	}
}

// appendPage appends the flags of uids to dst, beginning at minUID. They come from a page, and from the
// cache for the blocks between the loaded ranges. It returns the UID up to which dst is complete.
func (t *tracker) appendPage(
	uids imap.UIDSet, minUID imap.UID, loaded imap.UIDSet, page *mailstore.Page, dst []FlagRow,
) (_ []FlagRow, last imap.UID) {
	rows := page.Rows
	last = minUID - 1
	for _, r := range loaded {
		var next imap.UID
		var dropped bool
		t.mu.Lock()
		dst, next, dropped = t.cached(uidset.Intersect(uids, upTo(r.Start-1)), last+1, dst)
		t.mu.Unlock()
		if dropped {
			return dst, next - 1
		}
		last = max(last, r.Start-1)

		for ; len(rows) > 0 && rows[0].UID <= r.Stop; rows = rows[1:] {
			row := &rows[0]
			if row.UID > last && uids.Contains(row.UID) {
				dst = append(dst, FlagRow{UID: row.UID, ModSeq: row.ModSeq, Flags: row.Flags})
			}
			last = max(last, row.UID)
		}
		if page.More && len(rows) == 0 {
			return dst, last
		}
		last = r.Stop
	}
	return dst, last
}

// outdated returns the error for a store that keeps returning an older state than the tracker has.
// It also schedules a repair, which finds out whether the store has lost changes or has a new Line.
func (t *tracker) outdated() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stale = true
	t.scheduleRepair(0)
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "read flags", Text: "the store returns an outdated state"}
}

// cached appends the cached flags of uids to dst, beginning at minUID. At the first UID whose block
// is not cached, it stops and returns this UID and true.
func (t *tracker) cached(uids imap.UIDSet, minUID imap.UID, dst []FlagRow) (_ []FlagRow, next imap.UID, missing bool) {
	var rows []cachedFlags
	i := 0 // probably the index in rows of the next UID, as most callers ask for ranges
	block, ok := ^uint32(0), false
	for _, r := range uids {
		for uid := range t.index.Range(max(r.Start, minUID), r.Stop) {
			if b := uint32(uid) >> blockShift; b != block {
				block = b
				rows, ok = t.cache.block(b)
				i = 0
			}
			if !ok {
				return dst, uid, true
			}
			has := i < len(rows) && rows[i].uid == uid
			if !has {
				i, has = find(rows, uid)
			}
			if has {
				dst = append(dst, FlagRow{UID: uid, ModSeq: rows[i].modseq, Flags: t.cache.sets[rows[i].set]})
				i++
			}
		}
	}
	return dst, minUID, false
}

// maxLogged is the largest number of messages that are looked up in the log of changes.
const maxLogged = 64

// logged appends the flags of uids to dst, beginning at minUID, if the latest Changes have them
// all. After a STORE, for example, the store need not be asked for its effect.
func (t *tracker) logged(uids imap.UIDSet, minUID imap.UID, dst []FlagRow) ([]FlagRow, bool) {
	if len(t.log.entries) == 0 || t.privateSeen || uidset.Count(uids) > maxLogged {
		return dst, false
	}
	rows, unknown := t.log.values(uidset.Above(uids, minUID-1), 0, &t.index, dst)
	if len(unknown) > 0 {
		return dst, false
	}
	return rows, true
}

// toLoad returns the UIDs to read from the store to get the flags of uids, beginning at minUID, and
// the number of messages to request. It skips cached blocks. It returns whole blocks, so that
// messages added to them during the read are included. A range goes on across empty blocks.
func (t *tracker) toLoad(uids imap.UIDSet, minUID imap.UID) (load imap.UIDSet, n int) {
	most := loadRows
	if uidset.Count(uids) > loadRows {
		most = maxLoadRows
	}
	for _, r := range uids {
		if k := len(load); k > 0 {
			if load[k-1].Stop == math.MaxUint32 {
				break
			}
			minUID = load[k-1].Stop + 1
		}
		for start := max(r.Start, minUID); n < most; {
			// Skip blocks without live UIDs: a set may span millions of them.
			uid, ok := t.index.UID(t.index.Rank(start-1) + 1)
			if !ok || uid > r.Stop {
				break
			}
			lo, hi := span(uint32(uid) >> blockShift)
			if _, ok := t.cache.block(uint32(uid) >> blockShift); !ok {
				if k := len(load); k > 0 && t.index.Rank(load[k-1].Stop) == t.index.Rank(lo-1) {
					load[k-1].Stop = hi
				} else {
					load = append(load, imap.UIDRange{Start: lo, Stop: hi})
				}
				n += int(t.index.Rank(hi) - t.index.Rank(lo-1))
			}
			if hi == math.MaxUint32 {
				break
			}
			start = hi + 1
		}
	}
	return load, n + loadSlack
}

// areScattered reports whether a few messages lie in so many blocks that it is better to read only them.
// load and n are the results of toLoad.
func areScattered(uids, load imap.UIDSet, n int) bool {
	const leastShare = 8 // of the messages in the blocks, one in so many must be wanted
	needsFurtherReads := len(load) > 0 && n >= loadRows+loadSlack && load[len(load)-1].Stop < uids[len(uids)-1].Stop
	return needsFurtherReads && uidset.Count(uids) <= loadRows && int(uidset.Count(uidset.Intersect(uids, load)))*leastShare < n
}

// span returns the first and the last UID of a block.
func span(b uint32) (lo, hi imap.UID) {
	lo = imap.UID(b << blockShift)
	return max(lo, 1), lo | (1<<blockShift - 1)
}

// cachePage caches a page of whole blocks. It returns false and caches nothing if
// the mailbox has changed since the page's ModSeq: a silent STORE takes cached flags for told.
func (t *tracker) cachePage(page *mailstore.Page) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.modseq != page.ModSeq || page.More || page.Newer || t.gone != nil {
		return false
	}
	if t.cache == nil {
		t.cache = newFlagCache()
	}
	t.cache.limitSets()
	for rows := page.Rows; len(rows) > 0; {
		b := uint32(rows[0].UID) >> blockShift
		lo, hi := span(b)
		n := sort.Search(len(rows), func(i int) bool { return rows[i].UID > hi })
		own := rows[:n]
		rows = rows[n:]
		if !t.hasAllLive(own, lo, hi) {
			continue // not cached, so it will be read again
		}
		block, set := make([]cachedFlags, n), uint32(0)
		for i := range block {
			row := &own[i]
			if i == 0 || row.Flags != t.cache.sets[set] {
				set = t.cache.intern(row.Flags)
			}
			block[i] = cachedFlags{row.UID, set, row.ModSeq}
		}
		t.cache.put(b, block)
	}
	return true
}

// hasAllLive reports whether rows contain all live messages from lo to hi.
func (t *tracker) hasAllLive(rows []mailstore.Row, lo, hi imap.UID) bool {
	for uid := range t.index.Range(lo, hi) {
		for len(rows) > 0 && rows[0].UID < uid {
			rows = rows[1:]
		}
		if len(rows) == 0 || rows[0].UID != uid {
			return false
		}
	}
	return true
}
