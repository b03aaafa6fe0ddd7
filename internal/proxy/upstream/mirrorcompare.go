package upstream

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
)

// A listing of all UIDs and flags costs the server about 50 octets for each message. So a mirrorSyncer
// begins with an earlier listing if it can, and asks only for the differences.

// baseline returns a copy of the mirror's messages, or nil if they lack keywords because of the limits.
func (f *mirrorSyncer) baseline() *mirror.Baseline {
	return f.m.Baseline(mirror.Origin{
		Credential: f.owner,
		ModSeq:     f.listedModSeq,
		Fetched:    f.fetchedAll,
		Defined:    f.defined,
	})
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
	n, _, _ := f.m.Known()
	return n >= mirror.LargeMailbox
}

// findBaseline returns the mirror's messages, or else the cached ones. It returns nil if there are none, or if
// all messages must be fetched.
func (f *mirrorSyncer) findBaseline() *mirror.Baseline {
	var base *mirror.Baseline
	switch {
	case f.m.ModSeq() == 0:
		base = f.cache.baseline(f.box.cacheKey())
	case f.listedModSeq > 0 || f.isLarge():
		base = f.baseline()
	}
	if base != nil && !f.hasMade(base) {
		guess := *base
		guess.ModSeq = 0
		base = &guess
	}
	if base == nil || !base.Suits(base.Expected()) {
		return nil
	}
	return base
}

// hasMade reports whether base is from the syncer's credential and server. Otherwise it is only a guess, of
// which the server must confirm each UID and flag.
func (f *mirrorSyncer) hasMade(base *mirror.Baseline) bool {
	return base.Credential == f.box.session.cacheOwner()
}

// A comparison has the searches that show how a mailbox differs from a baseline.
type comparison struct {
	base  *mirror.Baseline
	known imap.UIDSet // the messages of base
	uids  imapclient.Search
	// onlyOthers means that uids leaves out the range of the known messages.
	onlyOthers bool
	flags      []*flagSearch // none if the server has mod-sequences
}

// A flagSearch finds the messages that have a flag, or those that lack it.
type flagSearch struct {
	imapclient.Search
	flag     imap.Flag
	expected imap.UIDSet
}

func (f *mirrorSyncer) newComparison(base *mirror.Baseline) *comparison {
	q := &comparison{base: base, known: base.UIDs(), uids: *listOfUIDs()}
	q.onlyOthers = f.hasMade(base) && uidset.Count(q.known) >= mirror.LargeMailbox
	if q.onlyOthers {
		// A server that shows only the latest messages replaces an expunged one by an older one.
		var others imap.UIDSet
		if first := q.known[0].Start; first > 1 {
			others = append(others, imap.UIDRange{Start: 1, Stop: first - 1})
		}
		others = append(others, imap.UIDRange{Start: base.UIDNext}) // up to "*": UIDNEXT may be outdated
		q.uids.Key = imapwire.SearchSet{Set: others}
	}
	return q
}

// searches returns the searches that can be sent before the answer to SELECT.
func (q *comparison) searches() []*imapclient.Search {
	return append([]*imapclient.Search{&q.uids}, q.addFlags(q.base.Expected())...)
}

// addFlags adds and returns the searches that the comparison still lacks for a mailbox with this answer.
func (q *comparison) addFlags(s *imapclient.Select) (added []*imapclient.Search) {
	if q.base.ModSeq > 0 {
		return nil
	}
	for _, flag := range q.base.SearchedFlags(s) {
		if slices.ContainsFunc(q.flags, func(other *flagSearch) bool { return other.flag == flag }) {
			continue
		}
		search := &flagSearch{flag: flag, expected: q.base.UIDsWith(flag)}
		search.Key = imapwire.SearchFlag(flag)
		if uidset.Count(search.expected) > uidset.Count(q.known)/2 { // the opposite has the shorter answer
			search.Key = imapwire.SearchNot{Key: search.Key}
			search.expected = uidset.Subtract(q.known, search.expected)
		}
		q.flags = append(q.flags, search)
		added = append(added, &search.Search)
	}
	return added
}

// findUIDs returns the UIDs of the selected mailbox.
func (q *comparison) findUIDs(ctx context.Context, c *imapclient.Conn, s *imapclient.Select) (imap.UIDSet, error) {
	all := &q.uids
	if q.onlyOthers {
		// If the known messages and the others add up to the count, none was expunged.
		uids := uidset.Merge(slices.Concat(q.known, q.uids.UIDs))
		if uidset.Count(uids) == s.Exists && s.UIDNext >= q.base.UIDNext && !q.uids.Truncated {
			return uids, nil
		}
		all = listOfUIDs()
		if err := c.Do(ctx, all); err != nil {
			return nil, err
		}
	}
	if all.Truncated {
		return nil, mirror.ErrContradiction
	}
	return all.UIDs, nil
}

// compare fills the new listing from the baseline, and applies the server's changes. If the baseline does
// not match the server's messages, the listing stays empty, so that all messages are fetched.
func (f *mirrorSyncer) compare(ctx context.Context, c *imapclient.Conn, q *comparison) error {
	l := f.building
	s := &l.answer
	base := q.base
	if !base.Suits(s) {
		return nil
	}
	uids, err := q.findUIDs(ctx, c, s)
	if err != nil && c.Err() != nil {
		return err
	}
	// SEARCH must find as many messages as the server has counted, all below UIDNEXT. Otherwise
	// SEARCH has omitted some messages, or the count has changed meanwhile, and the sequence
	// numbers are unclear.
	n := uidset.Count(uids)
	disturbed := l.renumbered || len(l.reported) == maxReportedRows
	if err != nil || disturbed || n != s.Exists || n > 0 && uids[len(uids)-1].Stop >= s.UIDNext {
		return nil
	}
	remaining := below(uids, base.UIDNext)
	// If the mirror has missed an expunge, it may have given later flags to the wrong messages.
	missedExpunge := f.m.ModSeq() > 0 && !slices.Equal(q.known, remaining)
	if missedExpunge && f.byNumber && base.ModSeq > 0 || len(uidset.Subtract(remaining, q.known)) > 0 {
		return nil
	}
	base.CopyTo(l.messages, remaining)
	l.fetched = base.Fetched
	if base.ModSeq > 0 { // RFC 7162 §3.1.4.1
		err = f.fetch(ctx, c, l, imapclient.Fetch{UIDs: imap.UIDSet{{Start: 1}}, ChangedSince: base.ModSeq}, nil)
	} else {
		err = f.fetchDiffering(ctx, c, q, uids)
	}
	if f.desynced || err != nil && c.Err() == nil { // the server cannot list only the changes
		return mirror.ErrContradiction
	}
	return err
}

// fetchDiffering fetches the messages among uids that are new, or whose flags differ from the baseline.
func (f *mirrorSyncer) fetchDiffering(ctx context.Context, c *imapclient.Conn, q *comparison, uids imap.UIDSet) error {
	l := f.building
	for _, row := range l.reported { // they may be newer than the searches
		if err := l.messages.Update(&imapclient.Update{Kind: imapclient.Fetched, Row: row}, nil); err != nil {
			return err
		}
	}
	if newKeywords := q.addFlags(&l.answer); len(newKeywords) > 0 {
		if err := c.SearchAll(ctx, newKeywords); err != nil {
			return err
		}
	}
	differing := uidset.Subtract(uids, q.known)
	for _, search := range q.flags {
		if search.Truncated {
			return mirror.ErrContradiction
		}
		differing = append(differing, uidset.Subtract(search.UIDs, search.expected)...)
		differing = append(differing, uidset.Subtract(search.expected, search.UIDs)...)
	}
	differing = uidset.Intersect(uidset.Merge(differing), uids)
	for set := range imapclient.Pieces(uidset.Join(differing, gapsIn(uids)), maxSet) {
		if err := f.fetch(ctx, c, l, imapclient.Fetch{UIDs: set}, nil); err != nil {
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
	return uidset.Subtract(uidset.Cover(uids), uids)
}
