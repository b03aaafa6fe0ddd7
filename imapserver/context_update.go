package imapserver

import (
	"context"
	"errors"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/internal/sorting"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/msn"
)

// A contextUpdater keeps the results of a session's searchContexts up to date, and writes their changes.
type contextUpdater struct {
	client   contextClient
	enc      *imapwire.Encoder
	enabled  extension
	session  *session
	searcher *searcher
	sorter   *sorter
}

// A contextClient is the part of a conn that a contextUpdater uses.
type contextClient interface {
	ctx() context.Context
	fetchFound(requested *imapwire.FetchItems, uids imap.UIDSet) error
	flushFull() error
}

func (c *conn) contextUpdater() contextUpdater {
	return contextUpdater{
		client:   c,
		enc:      &c.enc,
		enabled:  c.enabled,
		session:  c.session,
		searcher: c.searcher(),
		sorter:   c.sorter(),
	}
}

// loseExpunged removes the expunged messages of u from the results of all searchContexts, and tells
// the client. It must run before u is written, because EXPUNGE changes the sequence numbers (RFC
// 5267 §4.3.4).
func (c *conn) loseExpunged(u *tracker.Update) error {
	if c.session.contexts == nil || len(u.Vanished) == 0 {
		return nil
	}
	return c.contextUpdater().removeExpunged(u)
}

func (cu contextUpdater) removeExpunged(u *tracker.Update) error {
	gone := uidset.List(u.Vanished)
	numbers := func(uids []imap.UID) []uint32 {
		list := make([]uint32, len(uids))
		for i, uid := range uids {
			k, _ := slices.BinarySearch(gone, uid)
			list[i] = u.Expunged[len(gone)-1-k] // the highest number is the first
		}
		return list
	}
	for _, x := range cu.session.contexts.searches {
		remove(&x.keys.matching, u.Vanished)
		if err := cu.writeResultChange(x, among(&x.result, u.Vanished), nil, nil, numbers); err != nil {
			return err
		}
	}
	return nil
}

// updateContexts repeats the searches of all searchContexts for the messages that are new to the
// client and, if withFlags is set, for messages whose flags have changed. It tells the client the
// changes of the results. u was just written. If the store fails, the next call does the work.
func (c *conn) updateContexts(u *tracker.Update, withFlags bool) error {
	n := c.notifier
	if c.session.contexts == nil || n != nil && !n.messages && !n.catchUp { // by NOTIFY, the client can request silence
		return nil
	}
	err := c.contextUpdater().updateAll(u, withFlags)
	if err == nil || isFatal(err) {
		return err
	}
	c.postpone(err, "changes of search results cannot be sent to the client yet")
	return nil
}

func (cu contextUpdater) updateAll(u *tracker.Update, withFlags bool) error {
	all := cu.session.contexts
	changes, err := cu.changesForContexts(withFlags)
	if err != nil {
		return err
	}
	for _, x := range slices.Clone(all.searches) {
		err := cu.updateContext(x, &changes, u.Added)
		if refusal, ok := errors.AsType[*statusError](err); ok {
			cu.session.endContext(x.tag)
			cu.enc.NoUpdate(x.tag, refusal.text)
		} else if err != nil {
			return err
		}
	}
	all.flags, all.last = changes.until, changes.last
	return nil
}

// contextChanges are the messages for which searches are repeated.
type contextChanges struct {
	added, flagged imap.UIDSet
	ends           imap.UIDSet // the old and the new last message, if they differ: keys with "*" depend on them
	until          tracker.Moment
	last           imap.UID
}

// changesForContexts returns the changes since the last call of updateContexts. It includes changes
// of flags only if withFlags is set.
func (cu contextUpdater) changesForContexts(withFlags bool) (changes contextChanges, err error) {
	all := cu.session.contexts
	_, changes.last = cu.session.view.Told()
	if changes.last > all.last {
		changes.added = imap.UIDSet{{Start: all.last + 1, Stop: changes.last}}
	}
	if changes.last != all.last {
		changes.ends = imap.UIDSetNum(max(all.last, 1), max(changes.last, 1)) // 0 would mean "*"
	}
	changes.until = all.flags
	if withFlags {
		changes.flagged, changes.until, err = cu.session.view.ChangedSince(cu.client.ctx(), all.flags)
	}
	return changes, err
}

// updateContext repeats the search of x for changed messages. It sends the FETCH responses that x
// asks for only for the messages in addedByOthers.
func (cu contextUpdater) updateContext(x *searchContext, changes *contextChanges, addedByOthers imap.UIDSet) error {
	if !x.byUID && cu.enabled&uidOnly != 0 {
		return no("", "sequence numbers are no longer used")
	}
	if view := cu.session.view; view.HasExpunges() {
		// The client learns of these expunges later, but REMOVEFROM may be sent now.
		gone := view.ResolveUIDs(x.result.AppendRuns(nil, 1, maxUID)).Gone
		if err := cu.writeResultChange(x, gone, nil, nil, nil); err != nil {
			return err
		}
	}
	uids := changes.added
	if len(x.keys.changing) > 0 {
		uids = uidset.Merge(slices.Concat(uids, changes.flagged))
	}
	if x.keys.star {
		uids = uidset.Merge(slices.Concat(uids, changes.ends))
	}
	if len(uids) == 0 {
		return nil
	}
	matches, err := x.keys.find(cu.searcher, uids)
	if err != nil {
		return err
	}
	before := among(&x.result, uids)
	removed, added := uidset.Subtract(before, matches), uidset.Subtract(matches, before)
	var order []imap.UID
	if x.criteria != nil && len(added) > 0 {
		order, err = cu.reorder(x, &removed, &added)
		if err != nil {
			return err
		}
	}
	if x.fetch != nil {
		if err := cu.client.fetchFound(x.fetch, uidset.Intersect(added, addedByOthers)); err != nil {
			return err
		}
	}
	return cu.writeResultChange(x, removed, added, order, nil)
}

// maxInserted is the number of messages up to which inserting them into a sorted result is faster
// than sorting the whole result again.
const maxInserted = 100

// reorder returns the sorted result of x, without the messages in removed and with those in added.
// It corrects both sets for messages that were expunged meanwhile.
func (cu contextUpdater) reorder(x *searchContext, removed, added *imap.UIDSet) ([]imap.UID, error) {
	result := uidset.Subtract(x.result.AppendRuns(nil, 1, maxUID), *removed)
	result = uidset.Merge(append(result, *added...))
	f := found{uids: uidset.List(result)}
	s := cu.searcher.newSearch()
	end, err := cu.sorter.takeSortMemory(s, len(f.uids))
	if err != nil {
		return nil, err
	}
	defer end()
	by, err := cu.sorter.sortCriteria(s, &f, x.criteria)
	if err != nil {
		return nil, err
	}
	if len(f.uids) < int(uidset.Count(result)) {
		gone := uidset.Subtract(result, uidset.Of(f.uids...))
		*removed = uidset.Merge(slices.Concat(*removed, among(&x.result, gone)))
		*added = uidset.Subtract(*added, gone)
	}
	if uidset.Count(*added) > maxInserted {
		order := make([]imap.UID, len(f.uids))
		for i, message := range sorting.Order(len(f.uids), by...) {
			order[i] = f.uids[message]
		}
		return order, nil
	}
	index := func(uid imap.UID) uint32 {
		i, _ := slices.BinarySearch(f.uids, uid)
		return uint32(i)
	}
	compare := func(other imap.UID, i uint32) int { return sorting.Compare(index(other), i, by) }
	order := make([]imap.UID, 0, len(f.uids))
	order = append(order, x.order...)
	order = slices.DeleteFunc(order, removed.Contains)
	for _, uid := range uidset.List(*added) {
		position, _ := slices.BinarySearchFunc(order, index(uid), compare)
		order = slices.Insert(order, position, uid)
	}
	return order, nil
}

// fetchFound sends the items that the client has requested for new messages in a result.
func (c *conn) fetchFound(requested *imapwire.FetchItems, uids imap.UIDSet) error {
	items := *requested
	items.UID, items.ModSeq = true, c.sendsModSeq()
	for chunk := range uidset.Chunks(uids, pageSize) {
		if err := c.newFetcher(&items).fetch(chunk); err != nil {
			return err
		}
	}
	return nil
}

// writeResultChange changes the result of x and tells the client. If messages are added to a sorted
// result, order must be the new result. numbers returns the sequence numbers of messages; if it is
// nil, the view has them.
func (cu contextUpdater) writeResultChange(
	x *searchContext,
	removed, added imap.UIDSet,
	order []imap.UID,
	numbers func([]imap.UID) []uint32,
) error {
	if len(removed)+len(added) == 0 {
		return nil
	}
	without, with := []run{{uids: uidset.List(removed)}}, []run{{uids: uidset.List(added)}}
	if x.criteria != nil {
		without = runs(x.order, removed, true)
		if order == nil {
			order = slices.DeleteFunc(x.order, removed.Contains)
		}
		with = runs(order, added, false)
		x.order = order
	}
	remove(&x.result, removed)
	for _, r := range added {
		x.result.AddRange(r.Start, r.Stop)
	}
	if numbers == nil || x.byUID {
		numbers = func(uids []imap.UID) []uint32 { return cu.session.numbersOf(uids, x.byUID) }
	}
	placed := func(list []run) (items []imapwire.Placed) {
		for _, r := range list {
			if len(r.uids) > 0 {
				items = append(items, imapwire.Placed{Position: r.position, Results: numSet(numbers(r.uids), x.byUID)})
			}
		}
		return items
	}
	cu.enc.SearchChanged(x.tag, x.byUID, placed(without), placed(with))
	return cu.client.flushFull()
}

// A run is neighbours in the result of a search, with the position of the first one (RFC 5267
// §4.3.3). Position 0 means the order of the mailbox.
type run struct {
	position uint32
	uids     []imap.UID
}

// runs returns the messages of changed in the given order. The client handles one run after the
// other. If removing is true, each run changes the positions of the later ones.
func runs(order []imap.UID, changed imap.UIDSet, removing bool) (list []run) {
	if len(changed) == 0 {
		return nil
	}
	first, last := changed[0].Start, changed[len(changed)-1].Stop
	position, neighbour := uint32(1), false
	for _, uid := range order {
		is := first <= uid && uid <= last && changed.Contains(uid)
		switch {
		case is && neighbour:
			last := &list[len(list)-1]
			last.uids = append(last.uids, uid)
		case is:
			list = append(list, run{position, []imap.UID{uid}})
		}
		if !is || !removing {
			position++
		}
		neighbour = is
	}
	return list
}

// remove removes uids from x.
func remove(x *msn.Index, uids imap.UIDSet) {
	for _, uid := range uidset.List(among(x, uids)) {
		x.Remove(uid)
	}
}
