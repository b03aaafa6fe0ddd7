package search

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search/block"
	"github.com/starling-mail/starling/mailbox"
)

// maxConflicts limits how often an update begins again because another process has changed the index.
// The count begins again as soon as any process has indexed more messages.
const maxConflicts = 20

// An update brings the index of one mailbox up to date.
type update struct {
	reader
	report func(messages int) // called after each change, with the number of new messages
	done   imap.UID           // the last message that is known to be done
}

// run indexes all messages above Index.Done. Several processes may do this at the same time: when
// one has indexed some messages, the others continue with the messages after them.
func (u *update) run(ctx context.Context) error { return u.repeat(ctx, u.step) }

// repeat calls step until it has no more work. After a conflict it calls step again.
func (u *update) repeat(ctx context.Context, step func(context.Context) (more bool, err error)) error {
	failed := 0 // conflicts since the last progress
	var done imap.UID
	for {
		unreadable := len(u.failed)
		more, err := step(ctx)
		if u.done != done { // some process has made progress
			failed = 0
			done = u.done
		}
		kind := mailbox.KindOf(err)
		conflict := kind == mailbox.InUse || kind == mailbox.Unknown
		switch {
		case conflict && failed < maxConflicts:
			u.failed = u.failed[:unreadable]
			failed++
		case err != nil || !more:
			return err
		}
	}
}

// step indexes messages until a block is full.
func (u *update) step(ctx context.Context) (more bool, err error) {
	x, err := u.store.Index(ctx, u.box)
	if err != nil || x.Done+1 >= x.UIDNext {
		return false, err
	}
	u.done = x.Done
	fresh := new(block.Block)
	change := mailstore.IndexChange{Version: x.Version}
	change.Done, err = u.read(ctx, fresh, x.Done+1, x.UIDNext-1)
	if err != nil {
		return false, err
	}
	n := fresh.Messages()
	if err := u.join(ctx, &x, fresh, &change); err != nil {
		return false, err
	}
	if err := u.store.ChangeIndex(ctx, u.box, change); err != nil {
		return false, err
	}
	u.report(n)
	return change.Done+1 < x.UIDNext, nil
}

// A storedBlock is a block of an index, with its head.
type storedBlock struct {
	id int64
	*block.Head
}

// heads returns the blocks in the order of their messages. It leaves out damaged blocks: searches
// and Verify report them.
func heads(x *mailstore.Index) (list []storedBlock) {
	for _, b := range x.Blocks {
		if h, err := block.Decode(b.Head); err == nil && h.Messages() > 0 {
			list = append(list, storedBlock{b.ID, h})
		}
	}
	slices.SortFunc(list, func(a, b storedBlock) int { return cmp.Compare(a.First(), b.First()) })
	return list
}

// join merges the new block fresh with the earlier blocks that are no larger, and adds the result
// to the IndexChange. So an index has few small blocks, and each message is written only a few
// times. Expunged messages are left out.
func (u *update) join(ctx context.Context, x *mailstore.Index, fresh *block.Block, change *mailstore.IndexChange) error {
	list := heads(x)
	columns, from := fresh.Columns(), len(list)
	for from > 0 && list[from-1].Columns() <= columns && list[from-1].Columns()+columns <= block.Width {
		from--
		columns += list[from].Columns()
	}
	if from < len(list) {
		joined := new(block.Block)
		if err := u.keepLive(ctx, joined, list[from:], change); err != nil {
			return err
		}
		joined.Append(fresh, allUIDs)
		fresh = joined
	}
	addBlock(change, fresh)
	if !fresh.Full() {
		return nil
	}
	return u.thin(ctx, list[:from], change)
}

// allUIDs is the set of all possible messages.
var allUIDs = imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}

func addBlock(change *mailstore.IndexChange, b *block.Block) {
	if b.Messages() == 0 {
		return
	}
	var part []byte
	change.Add = append(change.Add, mailstore.NewIndexBlock{
		Head:  b.AppendBinary(nil),
		Parts: b.Parts(),
		Part: func(n int) []byte {
			part = b.AppendPart(part[:0], n)
			return part
		},
	})
}

// keepLive moves the messages that still exist from the blocks in list to another block.
func (u *update) keepLive(ctx context.Context, to *block.Block, list []storedBlock, change *mailstore.IndexChange) error {
	live, err := u.live(ctx, list[0].First(), list[len(list)-1].Last())
	if err != nil {
		return err
	}
	for _, s := range list {
		b, err := load(ctx, u.store, u.box, s)
		if errors.Is(err, block.ErrCorrupt) {
			continue // each search reads its messages, and will report the damage
		}
		if err != nil {
			return err
		}
		to.Append(b, live)
		change.Remove = append(change.Remove, s.id)
	}
	return nil
}

// thinAtOnce limits the blocks that thin considers. A large mailbox has hundreds of blocks, with 8
// MB each.
const thinAtOnce = 8

// thin replaces blocks in which less than half of the messages still exist. Each call considers
// only a few neighbouring blocks, chosen at random.
func (u *update) thin(ctx context.Context, list []storedBlock, change *mailstore.IndexChange) error {
	if len(list) == 0 {
		return nil
	}
	if more := len(list) - thinAtOnce; more > 0 {
		list = list[rand.IntN(more+1):][:thinAtOnce]
	}
	live, err := u.live(ctx, list[0].First(), list[len(list)-1].Last())
	if err != nil {
		return err
	}
	for len(list) > 0 {
		n, columns := 0, 0 // neighbours that fit into one block
		for n < len(list) {
			messages, width := list[n].Among(live)
			if 2*messages >= list[n].Messages() || columns+width > block.Width {
				break
			}
			columns += width
			n++
		}
		if n > 0 {
			b := new(block.Block)
			if err := u.keepLive(ctx, b, list[:n], change); err != nil {
				return err
			}
			addBlock(change, b)
		}
		list = list[max(n, 1):]
	}
	return nil
}

// load reads a whole block.
func load(ctx context.Context, indexes mailstore.Indexes, box mailbox.ID, s storedBlock) (*block.Block, error) {
	list := make([]mailstore.IndexPart, s.Parts())
	for n := range list {
		list[n] = mailstore.IndexPart{Block: s.id, Part: n}
	}
	parts := make([][]byte, len(list))
	keep := func(p mailstore.IndexPart, data []byte) { parts[p.Part] = slices.Clone(data) }
	if err := indexes.IndexParts(ctx, box, list, keep); err != nil {
		return nil, err
	}
	return s.Load(func(n int) ([]byte, error) { return parts[n], nil })
}

// retry indexes those messages of uids that could not be read before.
func (u *update) retry(ctx context.Context, uids imap.UIDSet) error {
	x, err := u.store.Index(ctx, u.box)
	if err != nil {
		return err
	}
	change := mailstore.IndexChange{Version: x.Version, Done: x.Done}
	for _, s := range heads(&x) {
		again := uidset.Intersect(s.Any, uids)
		if len(again) == 0 {
			continue
		}
		fresh := new(block.Block)
		for _, r := range again {
			if _, err := u.read(ctx, fresh, r.Start, r.Stop); err != nil {
				return err
			}
		}
		if len(fresh.UIDs) == 0 || s.Columns()+fresh.Columns() > block.Width {
			continue
		}
		old, err := load(ctx, u.store, u.box, s)
		if err != nil {
			return err
		}
		whole, next := new(block.Block), imap.UID(1)
		for _, r := range again {
			if next < r.Start {
				whole.Append(old, imap.UIDSet{{Start: next, Stop: r.Start - 1}})
			}
			whole.Append(fresh, imap.UIDSet{r})
			next = r.Stop + 1
		}
		if next != 0 {
			whole.Append(old, imap.UIDSet{{Start: next, Stop: allUIDs[0].Stop}})
		}
		change.Remove = append(change.Remove, s.id)
		addBlock(&change, whole)
	}
	if len(change.Add) > 0 {
		if err := u.store.ChangeIndex(ctx, u.box, change); err != nil {
			return err
		}
	}
	return u.failure()
}
