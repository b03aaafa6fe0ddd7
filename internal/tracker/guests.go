package tracker

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// If \Seen is private in a mailbox, Views of guests read all flags from the store
// (docs/internals/design/stores.md#private-seen-flags). The tracker only learns from Changes that a
// guest must be told of new flags.

// withNews returns the Views that have anything to tell their clients.
func (t *tracker) withNews() (views []*View) {
	for _, v := range t.views {
		if t.gone != nil || v.news(true) {
			views = append(views, v)
		}
	}
	return views
}

// isSeen reports whether any View can see the new flags in f. All Views see flags that are the same
// for all users, and only Views of the guest f.User see a private \Seen.
func isSeen(f mailbox.FlagChange, guests map[*View]mailbox.AccountID) bool {
	if f.User.IsZero() {
		return true
	}
	for _, guest := range guests {
		if guest == f.User {
			return true
		}
	}
	return false
}

// seen returns the messages of which the user of v sees other flags after f, a part of e.
func (v *View) seen(e *flagEntry, f mailbox.FlagChange) imap.UIDSet {
	switch guest := v.t.guests[v]; {
	case !f.User.IsZero() && f.User != guest:
		return nil
	case guest.IsZero() || !f.User.IsZero() || len(e.owner) == 0:
		return f.UIDs
	}
	return uidset.Subtract(f.UIDs, e.owner)
}

// hasPrivateSeen reports whether the user of v has a private \Seen.
func (v *View) hasPrivateSeen() bool {
	return v.t.privateSeen && !v.t.guests[v].IsZero()
}

// HasPrivateSeen reports whether the View belongs to a guest who has a private \Seen.
func (v *View) HasPrivateSeen() bool {
	v.t.mu.Lock()
	defer v.t.mu.Unlock()
	return v.hasPrivateSeen()
}

// rows appends the flags of the live messages in uids to dst, as the user of v sees them, without
// sequence numbers.
func (v *View) rows(ctx context.Context, uids imap.UIDSet, dst []FlagRow) ([]FlagRow, error) {
	t := v.t
	t.mu.Lock()
	private, line, gone := v.hasPrivateSeen(), t.line, t.gone
	page := mailstore.Page{Guest: t.guests[v]}
	t.mu.Unlock()
	if !private {
		return t.rows(ctx, uids, dst)
	}
	if gone != nil {
		return dst, gone
	}
	for err := range mailstore.Pages(ctx, t.set.Store, t.box, uids, mailstore.FieldFlags, loadRows, &page) {
		if err == nil {
			err = t.reach(ctx, line, page.ModSeq)
		}
		if err != nil {
			return dst, err
		}
		for i := range page.Rows {
			r := &page.Rows[i]
			dst = append(dst, FlagRow{UID: r.UID, ModSeq: r.ModSeq, Flags: r.Flags})
		}
	}
	return dst, nil
}
