package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/mailbox"
)

// Damaged returns a line for each missing or damaged message that Copy has found. These messages
// have the same fault in the copy.
func (a *Arrival) Damaged() []string { return slices.Sorted(maps.Keys(a.damaged)) }

// An unreadableBody is the error for a body whose blob exists, but cannot be read. It ends the
// move: the blob may be readable later, but the old shard deletes it after the move.
type unreadableBody struct {
	body int64 // its number on the old shard
	err  error
}

func (e *unreadableBody) Error() string { return e.err.Error() }
func (e *unreadableBody) Unwrap() error { return e.err }

// moveBody verifies a body of the old shard, and copies its blob if it has one. It returns the ID
// of the blob on this shard. If the body is missing or damaged, it records the fault in a.faults.
func (a *Arrival) moveBody(ctx context.Context, l *Leaving, body int64, stored *incoming.Stored) (blob.ID, error) {
	fault, err := a.s.codec.VerifyWhole(ctx, l.s.blobs, stored)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		if err := l.s.blobsPresent(ctx); err != nil {
			return blob.ID{}, err
		}
		a.faults[body] = fmt.Sprintf("its blob %s is missing", stored.Blob)
		return stored.Blob, nil // under this name, the blob can be found in a backup
	}
	if err != nil {
		return blob.ID{}, &unreadableBody{body, err}
	}
	if stored.Blob.IsZero() {
		if fault != "" {
			a.faults[body] = fault
		}
		return blob.ID{}, nil
	}
	if fault != "" {
		if err := l.s.blobsPresent(ctx); err != nil {
			return blob.ID{}, err
		}
	}
	id := a.s.newBlob()
	_, err = blob.Copy(ctx, a.s.blobs, id, l.s.blobs, stored.Blob)
	if _, ok := errors.AsType[*blob.SourceError](err); ok {
		return blob.ID{}, &unreadableBody{body, err}
	}
	if err != nil {
		return blob.ID{}, err
	}
	copied := *stored
	copied.Blob = id
	copyFault, err := a.s.codec.VerifyWhole(ctx, a.s.blobs, &copied)
	if err != nil {
		return blob.ID{}, err
	}
	if (copyFault == "") != (fault == "") {
		return blob.ID{}, &unreadableBody{body, errors.New("two reads of its blob gave different bytes")}
	}
	if fault != "" {
		a.faults[body] = fmt.Sprintf("%s; blob %s, on the new shard %s", fault, stored.Blob, id)
	}
	return id, nil
}

// blobsPresent returns an error unless the blob store has its marker, with the right content.
// Otherwise a missing or wrong blob is not lost: its disk is not mounted, for example, or a gateway
// answers with an error page.
func (s *Store) blobsPresent(ctx context.Context) error {
	if err := s.readMarker(ctx); err != nil {
		return &mailbox.Error{Kind: mailbox.Unavailable, Op: opMove, Err: err,
			Text: "the directory or bucket with the large messages of the old shard is not available"}
	}
	return nil
}

func (s *Store) readMarker(ctx context.Context) error {
	id := blob.ID(s.system)
	b, err := s.blobs.Open(ctx, id)
	if err != nil {
		return err
	}
	defer b.Close()
	want := cleanup.Marker(id)
	got, err := io.ReadAll(io.NewSectionReader(b, 0, min(b.Size(), int64(len(want)))))
	if err == nil && string(got) != want {
		return errors.New("its marker has another content")
	}
	return err
}

// nameUnreadable adds the message's place to an unreadableBody, and returns other errors unchanged.
// The lists uids and bodies describe the messages that were being copied.
func nameUnreadable(err error, from *leavingBox, uids, bodies []int64) error {
	unreadable, ok := errors.AsType[*unreadableBody](err)
	if !ok {
		return err
	}
	uid := uids[slices.Index(bodies, unreadable.body)]
	return fmt.Errorf("%s cannot be read, so the account stays on its shard: %w", from.place(uid), err)
}

// noteDamage records the messages among uids whose bodies have faults.
func (a *Arrival) noteDamage(from *leavingBox, uids, bodies []int64) {
	for i, body := range bodies {
		if fault, ok := a.faults[body]; ok {
			a.damaged[from.place(uids[i])+": "+fault] = true
		}
	}
}

// place names a message of the mailbox for an administrator.
func (b *leavingBox) place(uid int64) string {
	if b.name == "" { // see copyKept
		return fmt.Sprintf("deleted mail, UID %d", uid)
	}
	return fmt.Sprintf("mailbox %q, UID %d", b.name, uid)
}
