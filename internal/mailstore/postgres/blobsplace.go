package postgres

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// checkBlobsInPlace returns an error if the directory or bucket is no longer the one that the store
// has opened. A blob that is stored there would be missing later, and a deletion would leave the real
// blob behind.
func (s *Store) checkBlobsInPlace(ctx context.Context) error {
	marker, err := s.o.Blobs.Open(ctx, blob.ID(s.system))
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return s.lostMarker()
	}
	if err == nil {
		err = marker.Close()
	}
	if s.o.Blobs.Replaced() {
		return s.misplaced()
	}
	return err
}

// missingBlob returns the error for a message whose blob was not found. That is damage, unless the
// whole directory or bucket is gone, as while its disk is not mounted.
func (s *Store) missingBlob(ctx context.Context, op string, cause error) error {
	if err := s.checkBlobsInPlace(ctx); err != nil {
		return err
	}
	return corrupt(op, cause)
}

// blobSample is the number of blobs that checkBlobsCurrent looks for.
const blobSample = 32

// checkBlobsCurrent notices an older copy of the directory, such as one below the mount point of the
// disk to which the blobs were moved. It has the marker, and an older record of their owner.
func (s *Store) checkBlobsCurrent(ctx context.Context) error {
	const op = "open blobs"
	var h cleanup.History
	var line int64
	err := s.rows(ctx, op, historyQuery, records.Into(&h.Store, &line, &h.Position, &h.Server), positionKind)
	if err != nil && mailbox.KindOf(err) != mailbox.Corrupt { // a damaged table must not prevent the start
		return err
	}
	r, _ := ownerBlob{s}.Load(ctx) // maintenance reports the error
	if r == nil {
		return nil
	}
	behind := r.Server != "" && r.Line == uint64(line) && h.Position > r.Position+1 // see claimBlobs
	if behind || s.lacksBlobSince(ctx, r.Renewed) {
		s.cleaner.NoteOutdated(r)
	}
	return nil
}

// lacksBlobSince reports whether the directory lacks the blob of a message that has arrived since the
// given time. No index leads to the newest blobs, but their IDs are random: the first are a sample.
func (s *Store) lacksBlobSince(ctx context.Context, since time.Time) (lacks bool) {
	const (
		op     = "open blobs"
		sample = `SELECT blob FROM bodies WHERE blob IS NOT NULL ORDER BY blob LIMIT $1`
		isNew  = `SELECT coalesce(min(m.saved) >= $2, false)
			FROM bodies b JOIN messages m ON m.account = b.account AND m.body = b.body
			WHERE b.blob = $1`
	)
	if s.o.Blobs.IsRemote() {
		return false
	}
	var ids [][]byte
	if err := s.rows(ctx, op, sample, records.Column(&ids), blobSample); err != nil {
		return false // check-store reports a damaged table
	}
	for _, id := range blobIDs(ids) {
		b, err := s.o.Blobs.Open(ctx, id)
		if err == nil {
			b.Close()
		}
		if mailbox.KindOf(err) != mailbox.NonExistent {
			continue
		}
		if s.rows(ctx, op, isNew, records.Into(&lacks), id[:], since.Unix()) == nil && lacks {
			return true
		}
	}
	return false
}

func (s *Store) misplaced() error {
	s.cleaner.NoteMisplaced()
	return unavailable("find large messages", cleanup.ErrMisplaced)
}

func (s *Store) lostMarker() error {
	name := s.markerName()
	s.cleaner.NoteLostMarker(name)
	return unavailable("find large messages", fmt.Errorf("%w, or has lost the store's marker, %s", cleanup.ErrMisplaced, name))
}

// markerName tells an operator where the marker belongs.
func (s *Store) markerName() string {
	id := blob.ID(s.system).String()
	return fmt.Sprintf("the object %s (in a directory, the file %s/%s)", id, id[:2], id[2:])
}

// guardedBlobs is Options.Blobs, but Put fails unless the blobs are in place.
type guardedBlobs struct {
	blob.Store
	s *Store
}

// Put implements blob.Store. The check comes last, because a client may take minutes to send r.
func (g guardedBlobs) Put(ctx context.Context, id blob.ID, r io.Reader) (int64, error) {
	if g.s.cleaner.Outdated() {
		return 0, unavailable("store large message", cleanup.ErrWrongDatabase)
	}
	n, err := g.Store.Put(ctx, id, r)
	if err != nil {
		return 0, err
	}
	if err := g.s.checkBlobsInPlace(ctx); err != nil {
		_ = g.Store.Delete(ctx, id) // otherwise it stays as an orphan
		return 0, err
	}
	return n, nil
}
