package sharded

import (
	"context"
	"io"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// A draft is a message that is being received. Each shard to which it is appended gets a separate
// draft with a separate blob.
type draft struct {
	*incoming.Draft
	mu        sync.Mutex
	adopted   map[*postgres.Store]*incoming.Draft
	discarded bool
}

// Receive implements mailstore.Messages.
func (s *Store) Receive(ctx context.Context, r io.Reader, limit int64) (mailstore.Draft, error) {
	d, err := s.receiver.Receive(ctx, r, limit)
	if err != nil {
		return nil, err
	}
	return &draft{Draft: d}, nil
}

// of returns the draft for one shard. Concurrent calls wait until its bytes are copied.
func (d *draft) of(ctx context.Context, store *postgres.Store, from *drafts) (*incoming.Draft, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if own := d.adopted[store]; own != nil {
		return own, nil
	}
	own, err := store.Adopt(ctx, d.Draft, from)
	if err != nil {
		return nil, err
	}
	if d.adopted == nil {
		d.adopted = make(map[*postgres.Store]*incoming.Draft)
	}
	d.adopted[store] = own
	if d.discarded {
		own.Discard()
	}
	return own, nil
}

// Discard implements mailstore.Draft.
func (d *draft) Discard() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.discarded = true
	for _, own := range d.adopted {
		own.Discard()
	}
	d.Draft.Discard()
}

// Append implements mailstore.Messages.
func (s *Store) Append(ctx context.Context, box mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error) {
	const op = "append"
	return s.fromBox(ctx, op, box, func(store *postgres.Store) (a mailstore.Appended, err error) {
		own := make([]mailstore.Incoming, len(messages))
		for i, m := range messages {
			if own[i], err = s.adopt(ctx, op, store, m); err != nil {
				return a, err
			}
		}
		return store.Append(ctx, box, own)
	})
}

// adopt returns a message with the draft for one shard.
func (s *Store) adopt(
	ctx context.Context, op string, store *postgres.Store, m mailstore.Incoming,
) (mailstore.Incoming, error) {
	d, ok := m.Draft.(*draft)
	if !ok || !d.From(s.receiver) {
		return m, refuse(mailbox.Cannot, op, "the message was not received by this store")
	}
	own, err := d.of(ctx, store, s.drafts)
	m.Draft = own
	return m, err
}

// Replace implements mailstore.Replacer.
func (s *Store) Replace(
	ctx context.Context, from mailbox.ID, uid imap.UID, to mailbox.ID, m mailstore.Incoming,
) (mailstore.Replaced, error) {
	const op = "replace"
	return s.fromBoth(ctx, op, from, to, func(store *postgres.Store) (mailstore.Replaced, error) {
		own, err := s.adopt(ctx, op, store, m)
		if err != nil {
			return mailstore.Replaced{}, err
		}
		return store.Replace(ctx, from, uid, to, own)
	})
}
