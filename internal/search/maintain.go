package search

import (
	"context"
	"errors"
	"fmt"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search/block"
	"github.com/starling-mail/starling/mailbox"
)

// A Maintainer inspects and builds indexes for an operator. Only one goroutine may use a
// Maintainer, but Indexers may run at the same time.
type Maintainer struct {
	store     Store
	pace      *Pace
	extractor *extractor
	report    func(messages int)
}

// NewMaintainer returns a Maintainer. It calls report with the number of messages done since the
// last call.
func NewMaintainer(o Options, report func(messages int)) *Maintainer {
	return &Maintainer{store: o.Store, pace: NewPace(o.Rate), extractor: newExtractor(o.Extraction), report: report}
}

// A Status describes the index of a mailbox.
type Status struct {
	Indexed int   // messages in the index; some may be expunged
	Any     int   // messages in the index that every search must still read
	Waiting int   // messages that are not indexed yet
	Blocks  int   // parts in which the index is stored
	Size    int64 // in bytes
	Damaged int   // blocks that cannot be read
}

// Status returns the state of a mailbox's index.
func (m *Maintainer) Status(ctx context.Context, box mailbox.ID) (Status, error) {
	x, err := m.store.Index(ctx, box)
	if err != nil {
		return Status{}, err
	}
	s := Status{Blocks: len(x.Blocks)}
	if s.Waiting, err = Waiting(ctx, m.store, box, x.Done, x.UIDNext); err != nil {
		return Status{}, err
	}
	for _, b := range x.Blocks {
		s.Size += b.Size + int64(len(b.Head))
		h, err := block.Decode(b.Head)
		if err != nil {
			if err != block.ErrLater {
				s.Damaged++
			}
			continue
		}
		s.Indexed += h.Messages()
		s.Any += int(uidset.Count(h.Any))
	}
	return s, nil
}

// Waiting returns the number of messages with UIDs above done and below next. It may be much lower
// than the number of these UIDs: a restored backup continues with UIDs far above the old ones.
func Waiting(ctx context.Context, store mailstore.Mail, box mailbox.ID, done, next imap.UID) (int, error) {
	if next <= 1 || done >= next-1 {
		return 0, nil
	}
	s, err := store.Snapshot(ctx, box)
	if err != nil {
		return 0, err
	}
	return int(uidset.Count(uidset.Intersect(s.UIDs, imap.UIDSet{{Start: done + 1, Stop: next - 1}}))), nil
}

func (m *Maintainer) update(box mailbox.ID) *update {
	return &update{store: m.store, box: box, pace: m.pace, extractor: m.extractor, report: m.report}
}

// Complete indexes all messages that are not indexed yet. If some of them cannot be read, Complete
// indexes the others first, and then returns an error.
func (m *Maintainer) Complete(ctx context.Context, box mailbox.ID) error {
	u := m.update(box)
	return errors.Join(u.run(ctx), u.failure())
}

// Rebuild implements Maintenance. It replaces the old blocks one after the other, so searches stay
// fast meanwhile, and an interruption does no harm.
func (m *Maintainer) Rebuild(ctx context.Context, box mailbox.ID) error {
	x, err := m.store.Index(ctx, box)
	if err != nil {
		return err
	}
	if len(heads(&x)) < len(x.Blocks) { // the messages of a damaged block are unknown
		if err := reset(ctx, m.store, box); err != nil {
			return err
		}
	}
	u := m.update(box)
	if err := u.repeat(ctx, u.renew); err != nil {
		return err
	}
	return errors.Join(u.run(ctx), u.failure())
}

// Verify reads all indexed messages again and checks that the index has all of their text. The
// result has a line for each fault.
func (m *Maintainer) Verify(ctx context.Context, box mailbox.ID) (faults []string, err error) {
	x, err := m.store.Index(ctx, box)
	if err != nil {
		return nil, err
	}
	for _, b := range x.Blocks {
		fault, err := m.verifyBlock(ctx, box, b)
		if errors.Is(err, block.ErrCorrupt) {
			var now mailstore.Index
			now, err = m.store.Index(ctx, box)
			if hasBlock(&now, b.ID) { // it was not replaced meanwhile
				fault = fmt.Sprintf("block %d is damaged", b.ID)
			}
		}
		if err != nil {
			return faults, err
		}
		if fault != "" {
			faults = append(faults, fault)
		}
	}
	return faults, nil
}

// verifyBlock returns the fault of one block, or "".
func (m *Maintainer) verifyBlock(ctx context.Context, box mailbox.ID, b mailstore.IndexBlock) (fault string, err error) {
	head, err := block.Decode(b.Head)
	if err == block.ErrLater {
		return "", nil
	}
	if err != nil || head.Messages() == 0 {
		return "", err
	}
	have, err := load(ctx, m.store, box, storedBlock{b.ID, head})
	if err != nil {
		return "", err
	}
	u := m.update(box)
	var missing imap.UIDSet
	for next := head.First(); next <= head.Last(); {
		fresh := new(block.Block)
		done, err := u.read(ctx, fresh, next, head.Last())
		if err != nil {
			return "", err
		}
		missing = append(missing, have.Missing(fresh)...)
		m.report(fresh.Messages())
		next = done + 1
		if next == 0 {
			break
		}
	}
	for _, f := range u.failed {
		if !head.Any.Contains(f.uid) { // otherwise the index already says that it lacks the text
			return fmt.Sprintf("the message with UID %d can no longer be read: %v", f.uid, f.err), nil
		}
	}
	if len(missing) == 0 {
		return "", nil
	}
	return fmt.Sprintf("block %d of the index lacks text of %d messages, for example of the message with UID %d",
		b.ID, uidset.Count(missing), missing[0].Start), nil
}

// Maintenance inspects and builds the indexes of mailboxes for an operator. The indexes may be in
// the mail store or in a search engine. Only one goroutine may use a Maintenance.
type Maintenance interface {
	// Status returns the state of a mailbox's index.
	Status(ctx context.Context, box mailbox.ID) (Status, error)
	// Complete indexes all messages that are not indexed yet.
	Complete(ctx context.Context, box mailbox.ID) error
	// Rebuild builds a new index of a mailbox. If Rebuild is interrupted, the index has old and new
	// parts, or it lacks messages, which Complete can add.
	Rebuild(ctx context.Context, box mailbox.ID) error
	// Verify compares the index with the store. The result has a line for each fault.
	Verify(ctx context.Context, box mailbox.ID) (faults []string, err error)
}

var _ Maintenance = (*Maintainer)(nil)
