package upstream

import (
	"context"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/internal/base/uidspan"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// A listing of all UIDs and flags costs the server about 50 octets for each message. So a mirrorSyncer
// begins with an earlier listing if it can, and asks only for the differences.

const (
	// largeMailbox is the number of messages from which a listing is cached between sessions, and
	// several searches are cheaper than a FETCH of all flags.
	largeMailbox = 1000
	// maxSearchedFlags limits the searches of one comparison.
	maxSearchedFlags = 32
	// maxBaselineAge is the time after which all flags are fetched again. Searches cannot find a
	// keyword that the server does not announce.
	maxBaselineAge = 6 * time.Hour
)

// A baseline is an earlier listing of a mailbox. It never changes.
type baseline struct {
	messages []listedMessage // without the bit changed
	flags    []mailbox.Flags // by listedMessage.flagSet
	next     imap.UID
	// credential is the key of the one that has made the listing. Another may have other mail under the
	// same name.
	credential uint64
	modseq     mailbox.ModSeq // see mirrorSyncer.listedModSeq
	fetched    time.Time      // see mirrorSyncer.fetchedAll
}

// size returns the approximate memory of b in octets. b may be nil.
func (b *baseline) size() int {
	if b == nil {
		return 0
	}
	const flagsSize = 24
	size := entrySize * cap(b.messages)
	for _, f := range b.flags {
		size += flagsSize + len(f.Keywords)
	}
	return size
}

func (b *baseline) uids() (set imap.UIDSet) {
	for _, e := range b.messages {
		uidset.Add(&set, e.uid)
	}
	return set
}

// uidsWith returns the messages that have a flag.
func (b *baseline) uidsWith(flag imap.Flag) (set imap.UIDSet) {
	has := make([]bool, len(b.flags))
	for i, f := range b.flags {
		has[i] = f.Has(flag)
	}
	for _, e := range b.messages {
		if has[e.flagSet] {
			uidset.Add(&set, e.uid)
		}
	}
	return set
}

// copyTo appends the messages in uids to list.
func (b *baseline) copyTo(list *messageList, uids imap.UIDSet) {
	for _, e := range b.messages {
		for len(uids) > 0 && uids[0].Stop < e.uid {
			uids = uids[1:]
		}
		if len(uids) > 0 && uids[0].Start <= e.uid {
			list.add(e.uid, b.flags[e.flagSet], false)
		}
	}
}

// searchedFlags returns all flags that a message of the selected mailbox may have, or have had.
func (b *baseline) searchedFlags(s *conn.Select) []imap.Flag {
	all := mailbox.Flags{System: mailbox.Seen | mailbox.Answered | mailbox.Flagged | mailbox.Deleted | mailbox.Draft}
	all = all.Union(mailbox.NewFlags(s.Flags...))
	for _, f := range b.flags {
		all = all.Union(f)
		if len(all.KeywordList()) > maxSearchedFlags {
			break
		}
	}
	return all.List()
}

// suits reports whether the server can tell the differences between b and the selected mailbox.
func (b *baseline) suits(s *conn.Select) bool {
	switch {
	case time.Since(b.fetched) > maxBaselineAge, s.HighestModSeq < b.modseq:
		return false
	case b.modseq > 0:
		return true
	}
	return len(b.messages) >= largeMailbox && len(b.searchedFlags(s)) <= maxSearchedFlags
}

// baseline returns a copy of the mirror's messages, or nil if they lack keywords because of the limits.
func (f *mirrorSyncer) baseline() *baseline {
	m := f.m
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.messages.flags.lossy {
		return nil
	}
	b := &baseline{
		messages:   make([]listedMessage, 0, m.messages.n),
		flags:      slices.Clone(m.messages.flags.list),
		next:       m.messages.next,
		credential: f.box.session.Credential.Key(),
		modseq:     f.listedModSeq,
		fetched:    f.fetchedAll,
	}
	for e := range m.messages.all(0) {
		b.messages = append(b.messages, listedMessage{e.uid, e.flagSet &^ changed})
	}
	return b
}

// updateBaseline caches the mirror's last state, so that the next comparison finds fewer differences.
// With mod-sequences the baseline must stay as listed: the server would not confirm its flags.
func (f *mirrorSyncer) updateBaseline() {
	if f.listedModSeq == 0 && !f.desynced && f.isLarge() {
		f.cache.putBaseline(f.box.cacheKey(), f.baseline())
	}
}

// isLarge reports whether the mirror has a large mailbox.
func (f *mirrorSyncer) isLarge() bool {
	n, _, _ := f.m.known()
	return n >= largeMailbox
}

// compare fills the new listing from the mirror, or else from the cache, and applies the server's
// changes. If neither matches the server's messages, the listing stays empty, so that all messages are
// fetched. New messages are always left to catchUp.
func (f *mirrorSyncer) compare(ctx context.Context, c *conn.Conn, s *conn.Select) error {
	listed := f.m.at().modseq > 0
	var base *baseline
	switch {
	case !listed:
		base = f.cache.baseline(f.box.cacheKey())
	case f.listedModSeq > 0 || f.isLarge():
		base = f.baseline()
	}
	if base == nil {
		return nil
	}
	known := base.uids()
	trusted := known
	if base.credential != f.box.session.Credential.Key() {
		// It is only a guess, of which the server must confirm each UID and flag.
		guess := *base
		guess.modseq = 0
		base, trusted = &guess, nil
	}
	if !base.suits(s) {
		return nil
	}
	uids, err := findUIDs(ctx, c, s, trusted, base.next)
	if err != nil && c.Err() != nil {
		return err
	}
	// SEARCH must find as many messages as the server has counted, all below UIDNEXT. Otherwise
	// SEARCH has omitted some messages, or the count has changed meanwhile, and the sequence
	// numbers are unclear.
	n := uidset.Count(uids)
	if err != nil || f.renumbered || n != s.Exists || n > 0 && uids[len(uids)-1].Stop >= s.UIDNext {
		return nil
	}
	remaining := below(uids, base.next)
	// If the mirror has missed an expunge, it may have given later flags to the wrong messages.
	missedExpunge := listed && !slices.Equal(known, remaining)
	if missedExpunge && f.byNumber && base.modseq > 0 || len(uidset.Subtract(remaining, known)) > 0 {
		return nil
	}
	base.copyTo(f.building, remaining)
	f.buildingFetched = base.fetched
	if base.modseq > 0 { // RFC 7162 §3.1.4.1
		err = f.fetch(ctx, c, f.building, conn.Fetch{UIDs: imap.UIDSet{{Start: 1}}, ChangedSince: base.modseq}, nil)
	} else {
		err = f.compareFlags(ctx, c, base, remaining, base.searchedFlags(s))
	}
	if f.desynced || err != nil && c.Err() == nil { // the server cannot list only the changes
		return errContradiction
	}
	return err
}

// findUIDs returns the UIDs of the selected mailbox. known are those at a time when UIDNEXT was next.
func findUIDs(ctx context.Context, c *conn.Conn, s *conn.Select, known imap.UIDSet, next imap.UID) (imap.UIDSet, error) {
	// If the known messages and those outside their range add up to the count, none was expunged. A
	// server that shows only the latest messages replaces an expunged one by an older one.
	if uidset.Count(known) >= largeMailbox && s.UIDNext >= next {
		var outside imap.UIDSet
		if first := known[0].Start; first > 1 {
			outside = append(outside, imap.UIDRange{Start: 1, Stop: first - 1})
		}
		outside = append(outside, imap.UIDRange{Start: next}) // up to "*": UIDNEXT may be outdated
		others, err := searchUIDs(ctx, c, wire.SearchSet{Set: outside})
		if err != nil {
			return nil, err
		}
		uids := uidset.Merge(slices.Concat(known, others))
		if uidset.Count(uids) == s.Exists {
			return uids, nil
		}
	}
	return searchUIDs(ctx, c, wire.SearchAnd{})
}

func searchUIDs(ctx context.Context, c *conn.Conn, key wire.SearchKey) (imap.UIDSet, error) {
	search := &conn.Search{Key: key}
	if err := c.Do(ctx, search); err != nil {
		return nil, err
	}
	if search.Truncated {
		return nil, errContradiction
	}
	return search.UIDs, nil
}

// compareFlags searches for each flag, and fetches the messages among uids for which the result differs
// from base.
func (f *mirrorSyncer) compareFlags(ctx context.Context, c *conn.Conn, base *baseline, uids imap.UIDSet, flags []imap.Flag) error {
	searches := make([]conn.Search, len(flags))
	commands := make([]conn.Command, len(flags))
	expected := make([]imap.UIDSet, len(flags))
	for i, flag := range flags {
		searches[i].Key = wire.SearchFlag(flag)
		expected[i] = uidset.Intersect(base.uidsWith(flag), uids)
		if uidset.Count(expected[i]) > uidset.Count(uids)/2 { // the opposite has the shorter answer
			searches[i].Key = wire.SearchNot{Key: searches[i].Key}
			expected[i] = uidset.Subtract(uids, expected[i])
		}
		commands[i] = &searches[i]
	}
	if err := c.Do(ctx, commands...); err != nil {
		return err
	}
	var differing imap.UIDSet
	for i := range searches {
		if searches[i].Truncated {
			return errContradiction
		}
		found := uidset.Intersect(searches[i].UIDs, uids)
		differing = append(differing, uidset.Subtract(found, expected[i])...)
		differing = append(differing, uidset.Subtract(expected[i], found)...)
	}
	for set := range conn.Pieces(uidspan.Join(uidset.Merge(differing), gapsIn(uids)), maxSet) {
		if err := f.fetch(ctx, c, f.building, conn.Fetch{UIDs: set}, nil); err != nil {
			return err
		}
	}
	return nil
}

// gapsIn returns the UIDs between the members of a set.
func gapsIn(uids imap.UIDSet) imap.UIDSet {
	if len(uids) == 0 {
		return nil
	}
	return uidset.Subtract(uidspan.Cover(uids), uids)
}
