package postgres

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// The states of a blob without messages.
const (
	blobUnowned = 0 // a draft with this blob may still be appended
	blobDoomed  = 1 // it will be deleted: no message may use it again
	blobDeleted = 2 // its name is remembered for longer than any draft lives
)

const (
	// blobStep is how many blobs are deleted in one step.
	blobStep = 20
	// orphansEvery is the interval between searches for blobs that never had a message.
	orphansEvery = 24 * time.Hour
)

// signatureSize is the number of bytes at the end of a blob's ID that tell which store wrote it.
const signatureSize = 6

// signature returns the end of the IDs of all blobs that this store writes. It is a part of the
// store's Line, so a restored copy of the database has another signature than the original.
func (s *Store) signature() []byte {
	return binary.BigEndian.AppendUint64(nil, s.line.Load())[8-signatureSize:]
}

// newBlob returns the ID of a new blob.
func (s *Store) newBlob() blob.ID {
	id := blob.NewID()
	copy(id[len(id)-signatureSize:], s.signature())
	return id
}

// shareBlobs checks that this node uses the same blob store as the other nodes, and that no other
// mail store uses it. The first node stores a marker there. The other nodes look for this marker.
func (s *Store) shareBlobs(ctx context.Context) error {
	const op = "open blobs"
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		t.extendIdleTimeout()
		marked := false
		scan := records.Into(&marked)
		if err := t.Rows(`SELECT blobs_marked FROM store`, scan); err != nil {
			return err
		}
		// The marker is never deleted. So once it is recorded in the database, nodes neither write
		// nor lock anything here, and can start while a synchronous standby is unavailable.
		if marked {
			t.Exec(localCommit) // even reading writes to the WAL if it prunes a page
		} else {
			if err := t.Rows(`SELECT blobs_marked FROM store FOR UPDATE`, scan); err != nil {
				return err
			}
		}
		id := blob.ID(s.system)
		b, err := s.blobs.Open(ctx, id)
		switch {
		case err == nil:
			b.Close()
		case marked && mailbox.KindOf(err) == mailbox.NonExistent:
			return refuse(mailbox.Cannot, op, "the large messages of this mail store are not here: "+
				"the directory or bucket lacks the store's marker, "+s.markerName()+
				"; use the same directory or bucket on all nodes, or recreate a lost marker ("+cleanup.LostMarkerDocs+")")
		case mailbox.KindOf(err) != mailbox.NonExistent:
			return err
		default:
			if err := s.unused(ctx); err != nil {
				return err
			}
			if _, err := s.o.Blobs.Put(ctx, id, strings.NewReader(cleanup.Marker(id))); err != nil {
				return err
			}
		}
		if !marked {
			t.Exec(`UPDATE store SET blobs_marked = true`)
		}
		return nil
	}})
}

// unused returns an error if the blob store, which has no marker of this mail store, contains any
// blobs: they belong to another mail store.
func (s *Store) unused(ctx context.Context) error {
	for info, err := range s.blobs.List(ctx) {
		if err != nil {
			return err
		}
		const text = "the directory or bucket for large messages belongs to another mail store: " +
			"choose another directory, bucket or prefix"
		return &mailbox.Error{Kind: mailbox.Cannot, Op: "open blobs", Text: text, Err: fmt.Errorf("found blob %s", info.ID)}
	}
	return nil
}

// doomBlobs selects the blobs to delete: those that have had no message for Options.BodyGrace. This
// delay gives readers time to finish.
func (t *tx) doomBlobs() (more bool, err error) {
	const due = `SELECT blob FROM dead_blobs
		WHERE state = $1 AND at <= statement_timestamp() - $2 * interval '1 microsecond'
		ORDER BY at LIMIT $3 FOR UPDATE`
	var ids, doomed [][]byte
	err = t.Rows(due, records.Column(&ids), blobUnowned, ago(t.s.o.BodyGrace), maintenanceStep)
	if err != nil || len(ids) == 0 {
		return false, err
	}
	for _, id := range ids {
		if !t.s.receiver.Pending(blob.ID(id)) {
			doomed = append(doomed, id)
		}
	}
	// Blobs that have a message again stay. Blobs that a draft may still need are checked again
	// after another BodyGrace.
	t.Exec(`DELETE FROM dead_blobs d
		WHERE d.blob = ANY($1) AND EXISTS (SELECT FROM bodies b WHERE b.blob = d.blob)`, ids)
	t.Exec(`UPDATE dead_blobs
		SET at = clock_timestamp(), state = CASE WHEN blob = ANY($2) THEN $3::smallint ELSE state END
		WHERE blob = ANY($1)`, ids, doomed, blobDoomed)
	return len(ids) == maintenanceStep, nil
}

// clearBlobs deletes some of the blobs that doomBlobs has selected. If a crash interrupts it, the
// next run deletes them again.
func (t *tx) clearBlobs() (more bool, err error) {
	t.extendIdleTimeout()
	const oldest = `SELECT array_agg(blob), coalesce(max(at), now())
		FROM (SELECT blob, at FROM dead_blobs WHERE state = $1 ORDER BY at LIMIT $2) AS d`
	var ids [][]byte
	var ended time.Time
	err = t.Rows(oldest, records.Into(&ids, &ended), blobDoomed, blobStep)
	if err != nil || len(ids) == 0 {
		return false, err
	}
	h, err := t.history()
	if err != nil {
		return false, err
	}
	deleted, err := t.s.cleaner.Delete(t.ctx, h, blobIDs(ids), ended)
	if !deleted {
		return false, err
	}
	t.Exec(`UPDATE dead_blobs SET at = clock_timestamp(), state = $2 WHERE blob = ANY($1)`, ids, blobDeleted)
	return len(ids) == blobStep, nil
}

// forgetBlobs removes the names of blobs that were deleted long ago.
func (t *tx) forgetBlobs() (more bool, err error) {
	const forget = `DELETE FROM dead_blobs
		WHERE state = $1 AND at < statement_timestamp() - $2 * interval '1 microsecond'`
	t.Exec(forget, blobDeleted, ago(t.s.o.OrphanAge))
	return false, nil
}

// findOrphans looks for blobs that never had a message, because their node died between storing the
// blob and the message. It puts these blobs in quarantine. It runs only once in orphansEvery.
func (s *Store) findOrphans(ctx context.Context) error {
	const claimIfDue = `UPDATE store SET orphans_at = clock_timestamp()
		WHERE orphans_at < clock_timestamp() - $1 * interval '1 microsecond'
		RETURNING true`
	due, err := s.step(ctx, func(t *tx) (due bool, err error) {
		err = t.Rows(claimIfDue, records.Into(&due), ago(orphansEvery))
		return due, err
	})
	if err != nil || !due {
		return err
	}
	return s.collectOrphans(ctx)
}

// collectOrphans quarantines orphans, and marks them for deletion when their quarantine is over.
func (s *Store) collectOrphans(ctx context.Context) error {
	survey, err := s.surveyBlobs(ctx)
	if err != nil {
		return err
	}
	for _, store := range survey.Markers {
		if store != blob.ID(s.system) {
			s.o.Log.Error().Stringer("other_store", store).
				Msg("another mail store has large messages in the same folder or bucket: earlier versions of Starling delete the messages of the other store")
		}
	}
	_, err = s.quarantine(ctx, survey)
	return err
}

// surveyBlobs finds the orphans that have Options.OrphanAge. Those without the signature of this store
// are left by a restore, or belong to another installation. It ignores them if that is another store,
// which may have been here before shareBlobs refused it.
func (s *Store) surveyBlobs(ctx context.Context) (cleanup.Survey, error) {
	before := time.Now().Add(-s.o.OrphanAge)
	suspect := func(info blob.Info) bool {
		return info.ID != s.ownerID() && !info.Modified.After(before) && !s.receiver.Pending(info.ID)
	}
	survey, err := s.cleaner.Survey(ctx, suspect, func(ids []blob.ID) ([]blob.ID, error) { return s.unknownBlobs(ctx, ids) })
	signature := s.signature()
	survey.Foreign = func(id blob.ID) bool { return !bytes.HasSuffix(id[:], signature) }
	if slices.ContainsFunc(survey.Markers, func(store blob.ID) bool { return store != blob.ID(s.system) }) {
		survey.Orphans = slices.DeleteFunc(survey.Orphans, func(info blob.Info) bool { return survey.Foreign(info.ID) })
	}
	return survey, err
}

// unknownBlobs returns those of the blobs that neither a body nor maintenance knows.
func (s *Store) unknownBlobs(ctx context.Context, ids []blob.ID) ([]blob.ID, error) {
	const query = `SELECT u.blob FROM unnest($1::bytea[]) WITH ORDINALITY AS u(blob, n)
		WHERE NOT EXISTS (SELECT FROM dead_blobs d WHERE d.blob = u.blob)
			AND NOT EXISTS (SELECT FROM bodies b WHERE b.blob = u.blob OFFSET 0)
		ORDER BY n`
	var unknown [][]byte
	err := s.rows(ctx, "find orphans", query, records.Column(&unknown), blobColumn(ids))
	return blobIDs(unknown), err
}

// quarantine passes a survey to cleanup.Cleaner.Quarantine, and marks the blobs for deletion whose
// quarantine is over. doomBlobs checks again that no message has them.
func (s *Store) quarantine(ctx context.Context, survey cleanup.Survey) (*cleanup.Record, error) {
	if err := s.cleaner.CheckClock(ctx, s, s.system); err != nil {
		return nil, err
	}
	return s.result(ctx, &request{op: "quarantine blobs"}, func(t *tx) (*cleanup.Record, error) {
		t.Exec(`SELECT pg_advisory_xact_lock($1)`, maintenanceLock)
		h, err := t.history()
		if err != nil {
			return nil, err
		}
		r, over, err := s.cleaner.Quarantine(t.ctx, h, survey)
		t.Exec(`INSERT INTO dead_blobs (blob) SELECT unnest($1::bytea[]) ON CONFLICT DO NOTHING`, blobColumn(over))
		return r, err
	})
}

func blobIDs(column [][]byte) (ids []blob.ID) {
	for _, id := range column {
		ids = append(ids, blob.ID(id))
	}
	return ids
}

func blobColumn(ids []blob.ID) (column [][]byte) {
	for _, id := range ids {
		column = append(column, id[:])
	}
	return column
}
