package search

import (
	"context"
	"errors"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search/block"
	"github.com/starling-mail/starling/mailbox"
)

// renew replaces the blocks with messages above u.done, until a new block is full. It adds the
// messages up to Index.Done that are in no block.
func (u *update) renew(ctx context.Context) (more bool, err error) {
	first := u.done + 1
	x, err := u.store.Index(ctx, u.box)
	if err != nil || first > x.Done {
		return false, err
	}
	old := slices.DeleteFunc(heads(&x), func(s storedBlock) bool { return s.Last() < first })
	if len(old) > 0 {
		first = min(first, old[0].First())
	}
	fresh := []*block.Block{new(block.Block)}
	next := first
	for next <= x.Done && !fresh[0].Full() {
		last := x.Done
		if len(old) > 0 {
			last = old[0].Last()
			old = old[1:]
		}
		for next <= last {
			b := fresh[len(fresh)-1]
			if b.Full() {
				b = new(block.Block)
				fresh = append(fresh, b)
			}
			done, err := u.read(ctx, b, next, last)
			if err != nil {
				return false, err
			}
			next = done + 1
		}
	}
	// Reading takes so long that a busy mailbox always has a newer index afterwards. So a conflict
	// repeats only the replacement.
	if err := repeatOnConflict(func() error { return u.replace(ctx, fresh, first, next-1) }); err != nil {
		return false, err
	}
	messages := 0
	for _, b := range fresh {
		messages += b.Messages()
	}
	u.report(messages)
	u.done = next - 1
	return next <= x.Done, nil
}

// replace puts the blocks fresh into the current index, for the messages from first to last.
func (u *update) replace(ctx context.Context, fresh []*block.Block, first, last imap.UID) error {
	x, err := u.store.Index(ctx, u.box)
	if err != nil {
		return err
	}
	if x.Done < last { // another process has reset the index
		return nil
	}
	change := mailstore.IndexChange{Version: x.Version, Done: x.Done}
	for _, b := range fresh {
		addBlock(&change, b)
	}
	for _, s := range heads(&x) {
		if s.Last() < first || s.First() > last {
			continue
		}
		change.Remove = append(change.Remove, s.id)
		if err := u.keepOutside(ctx, s, first, last, &change); err != nil {
			return err
		}
	}
	if len(change.Add)+len(change.Remove) == 0 {
		return nil
	}
	return u.store.ChangeIndex(ctx, u.box, change)
}

// keepOutside adds blocks for the messages of s that are below first or above last. A block has such
// messages if another process has merged it meanwhile.
func (u *update) keepOutside(ctx context.Context, s storedBlock, first, last imap.UID, change *mailstore.IndexChange) error {
	var outside []imap.UIDRange
	if s.First() < first {
		outside = append(outside, imap.UIDRange{Start: s.First(), Stop: first - 1})
	}
	if s.Last() > last {
		outside = append(outside, imap.UIDRange{Start: last + 1, Stop: s.Last()})
	}
	if len(outside) == 0 {
		return nil
	}
	whole, err := load(ctx, u.store, u.box, s)
	if errors.Is(err, block.ErrCorrupt) {
		return nil // searches read the messages that are in no block
	}
	if err != nil {
		return err
	}
	for _, uids := range outside {
		part := new(block.Block)
		part.Append(whole, imap.UIDSet{uids})
		addBlock(change, part)
	}
	return nil
}

// reset removes the whole index of a mailbox, so that it is rebuilt.
func reset(ctx context.Context, indexes mailstore.Indexes, box mailbox.ID) error {
	return repeatOnConflict(func() error {
		x, err := indexes.Index(ctx, box)
		if err != nil {
			return err
		}
		change := mailstore.IndexChange{Version: x.Version}
		for _, b := range x.Blocks {
			change.Remove = append(change.Remove, b.ID)
		}
		return indexes.ChangeIndex(ctx, box, change)
	})
}

// repeatOnConflict calls change again if another process has changed the index at the same time.
func repeatOnConflict(change func() error) error {
	for failed := 0; ; failed++ {
		err := change()
		if mailbox.KindOf(err) != mailbox.InUse || failed == maxConflicts {
			return err
		}
	}
}
