package upstream

import (
	"context"
	"fmt"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// Sort returns the messages of uids in the order of the mailbox's server. It returns nil if the server
// cannot sort by these criteria, fails, or leaves out a message.
func (f *fetcher) Sort(ctx context.Context, box mailbox.ID, uids imap.UIDSet, criteria []imapwire.SortCriterion) (order []imap.UID) {
	p, err := f.find(ctx, box)
	if err != nil || slices.ContainsFunc(criteria, f.cannotSortBy) {
		return nil
	}
	key := cacheKey{boxKey: boxKey{box, p.want.uidValidity, p.owner}, criteria: fmt.Sprint(criteria)}
	order = only(uids, f.cache.entry(key).order)
	if order != nil {
		return order
	}

	last := uids[len(uids)-1].Stop
	asked := uids
	if !fitsCommand(uids, maxSet) {
		asked = uidset.Cover(uids)
	}
	err = p.session.Run(ctx, p.want.need(), func(c *imapclient.Conn) error {
		v, sort := p.selection(c, last), &imapclient.Sort{Criteria: criteria, UIDs: asked}
		err := c.Do(ctx, append(v.takePending(), sort)...)
		// Dovecot misplaces new messages in the answer for which it indexes their texts. The order
		// is remembered, so it must be that of the later answers.
		if by := criteria[0].Key; err == nil && by != imapwire.SortArrival && by != imapwire.SortDate && by != imapwire.SortSize {
			sort = &imapclient.Sort{Criteria: criteria, UIDs: asked}
			err = c.Do(ctx, sort)
		}
		if err != nil {
			return err
		}
		order = sort.Order()
		return v.check()
	})
	if err != nil || int(uidset.Count(uidset.Of(order...))) != len(order) { // a message was named twice
		return nil
	}
	f.cache.change(key, func(e *cacheEntry) { e.order = order })
	return only(uids, order)
}

func (f *fetcher) cannotSortBy(by imapwire.SortCriterion) bool {
	display := by.Key == imapwire.SortDisplayFrom || by.Key == imapwire.SortDisplayTo
	return !f.caps.Has(imap.CapSort) || display && !f.caps.Has(imap.CapSortDisplay) || by.Key == imapwire.SortRelevancy
}

// only returns a copy of order with only the messages of uids, or nil if it lacks one of them.
func only(uids imap.UIDSet, order []imap.UID) []imap.UID {
	order = slices.DeleteFunc(slices.Clone(order), func(uid imap.UID) bool { return !uids.Contains(uid) })
	if len(order) != int(uidset.Count(uids)) {
		return nil
	}
	return order
}
