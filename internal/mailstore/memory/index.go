package memory

import (
	"bytes"
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// An index is the search index of one mailbox.
type index struct {
	version int64
	done    imap.UID
	blocks  []indexBlock
}

type indexBlock struct {
	mailstore.IndexBlock
	parts [][]byte
}

// index returns a mailbox and its search index. If nothing is indexed yet, the index is empty.
func (w *World) index(op string, id mailbox.ID) (*box, *index, error) {
	b, err := w.box(op, id)
	if err != nil {
		return nil, nil, err
	}
	x := w.indexes[id]
	if x == nil {
		x = new(index)
	}
	return b, x, nil
}

// Index implements mailstore.Indexes.
func (s *Store) Index(ctx context.Context, id mailbox.ID) (out mailstore.Index, err error) {
	const op = "Index"
	err = s.read(ctx, op, func(w *World) error {
		b, x, err := w.index(op, id)
		if err != nil {
			return err
		}
		out = mailstore.Index{Version: x.version, Done: x.done, UIDNext: b.Counts.UIDNext}
		for _, block := range x.blocks {
			out.Blocks = append(out.Blocks, block.IndexBlock)
		}
		return nil
	})
	return out, err
}

// IndexParts implements mailstore.Indexes. The parts of a removed block are deleted immediately.
func (s *Store) IndexParts(
	ctx context.Context, id mailbox.ID, parts []mailstore.IndexPart, f func(p mailstore.IndexPart, data []byte),
) error {
	const op = "IndexParts"
	var found [][]byte
	if err := s.read(ctx, op, func(w *World) error {
		_, x, err := w.index(op, id)
		if err != nil {
			return err
		}
		for _, p := range parts {
			var data []byte
			for _, b := range x.blocks {
				if b.ID == p.Block && p.Part < len(b.parts) {
					data = b.parts[p.Part]
				}
			}
			found = append(found, data)
		}
		return nil
	}); err != nil {
		return err
	}
	for i, data := range found {
		if data != nil {
			f(parts[i], bytes.Clone(data))
		}
	}
	return nil
}

// ChangeIndex implements mailstore.Indexes.
func (s *Store) ChangeIndex(ctx context.Context, id mailbox.ID, c mailstore.IndexChange) error {
	return s.write(ctx, "ChangeIndex", func(t *tx) error {
		_, x, err := t.w.index(t.op, id)
		if err != nil {
			return err
		}
		if x.version != c.Version {
			return refuse(mailbox.InUse, t.op, "another node has changed the index")
		}
		next := &index{version: x.version + 1, done: c.Done}
		for _, b := range x.blocks {
			if !slices.Contains(c.Remove, b.ID) {
				next.blocks = append(next.blocks, b)
			}
		}
		for _, n := range c.Add {
			t.w.lastBlock++
			b := indexBlock{ID: t.w.lastBlock, Head: bytes.Clone(n.Head)}
			for i := range n.Parts {
				part := bytes.Clone(n.Part(i))
				b.parts = append(b.parts, part)
				b.Size += int64(len(part))
			}
			next.blocks = append(next.blocks, b)
		}
		if t.w.indexes == nil {
			t.w.indexes = make(map[mailbox.ID]*index)
		}
		t.w.indexes[id] = next
		return nil
	})
}

// Unindexed implements mailstore.Indexes.
func (s *Store) Unindexed(ctx context.Context, _ string, after mailbox.ID, waiting, limit int) (list []mailbox.ID, err error) {
	err = s.read(ctx, "Unindexed", func(w *World) error {
		for id, b := range w.boxes {
			done := imap.UID(0)
			if x := w.indexes[id]; x != nil {
				done = x.done
			}
			if bytes.Compare(id[:], after[:]) > 0 && int64(b.Counts.UIDNext)-1-int64(done) >= int64(waiting) {
				list = append(list, id)
			}
		}
		slices.SortFunc(list, func(a, b mailbox.ID) int { return bytes.Compare(a[:], b[:]) })
		list = list[:min(limit, len(list))]
		return nil
	})
	return list, err
}
