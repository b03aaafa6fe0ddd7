package postgres

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// ownerFormat is the first line of the owner's record. Versions up to 0.5.0 read and write only this
// line. The cleanup.Record follows as JSON.
const ownerFormat = "The large messages here are deleted by the mail store in its life %x, as of %d.\n"

// maxOwnerSize limits the record, in bytes.
const maxOwnerSize = 4 << 20

// ownerID returns the name of the blob that records the owner of all blobs.
func (s *Store) ownerID() blob.ID {
	id := blob.ID(s.system)
	id[0] ^= 0xff
	return id
}

// An ownerBlob keeps the cleanup.Record of a store in the blob ownerID.
type ownerBlob struct{ s *Store }

// Load implements cleanup.RecordStore.
func (o ownerBlob) Load(ctx context.Context) (*cleanup.Record, error) {
	if err := o.s.checkBlobsInPlace(ctx); err != nil {
		return nil, err
	}
	b, err := o.s.o.Blobs.Open(ctx, o.s.ownerID())
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer b.Close()
	content, err := io.ReadAll(io.NewSectionReader(b, 0, min(b.Size(), maxOwnerSize)))
	if err != nil {
		return nil, err
	}
	r := new(cleanup.Record)
	_, details, _ := bytes.Cut(content, []byte("\n"))
	if len(details) > 0 {
		err = json.Unmarshal(details, r)
	} else {
		var renewed int64
		_, err = fmt.Sscanf(string(content), ownerFormat, &r.Line, &renewed)
		r.Store = hex.EncodeToString(o.s.system[:])
		r.Renewed = time.Unix(renewed, 0).UTC()
	}
	if err != nil {
		return nil, cleanup.ErrDamaged
	}
	return r, nil
}

// Save implements cleanup.RecordStore.
func (o ownerBlob) Save(ctx context.Context, r *cleanup.Record) error {
	content := bytes.NewBuffer(fmt.Appendf(nil, ownerFormat, r.Line, r.Renewed.Unix()))
	if err := json.NewEncoder(content).Encode(r); err != nil {
		return err
	}
	_, err := o.s.o.Blobs.Put(ctx, o.s.ownerID(), content)
	return err
}

// Delete implements cleanup.RecordStore.
func (o ownerBlob) Delete(ctx context.Context) error { return o.s.o.Blobs.Delete(ctx, o.s.ownerID()) }

// Name implements cleanup.RecordStore.
func (o ownerBlob) Name() string {
	id := o.s.ownerID().String()
	return fmt.Sprintf("the file %s/%s in the directory, or the object %s in the bucket", id[:2], id[2:], id)
}

// positionKind is the kind of the entry whose value is cleanup.History.Position. Only the owner
// raises it, so a clone never catches up.
const positionKind = "blob-position"

// historyQuery reads the fields of a cleanup.History. Its parameter is positionKind.
const historyQuery = `SELECT encode(s.system, 'hex'), s.line, coalesce(convert_from(e.value, 'UTF8')::bigint, 0), (` + identityQuery + `)
	FROM store s LEFT JOIN entries e ON e.kind = $1 AND e.account = s.system`

// history reads the history of the database in a step of maintenance, which may then use the blob
// store.
func (t *tx) history() (h cleanup.History, err error) {
	t.extendIdleTimeout()
	var line int64
	err = t.Rows(historyQuery, records.Into(&h.Store, &line, &h.Position, &h.Server), positionKind)
	h.Line = uint64(line)
	return h, err
}

// claimBlobs shows other copies of the database that this one still uses the blobs. It raises the
// position in the database, and the next call records it beside the blobs. So the record is never
// ahead of a commit.
func (t *tx) claimBlobs() (more bool, err error) {
	h, err := t.history()
	if err != nil {
		return false, err
	}
	r, err := t.s.cleaner.Claim(t.ctx, h)
	if r == nil {
		return false, err
	}
	if h.Position > 0 && time.Since(r.Renewed).Abs() < cleanup.RenewEvery {
		return false, nil
	}
	t.Exec(`INSERT INTO entries (kind, account, name, value) VALUES ($1, $2, '', $3)
		ON CONFLICT (kind, account, name) DO UPDATE SET value = excluded.value`,
		positionKind, t.s.system[:], fmt.Append(nil, h.Position+1))
	return false, nil
}

// ResumeCleanup confirms that no other database uses the blobs, and deletes those that are due.
func (s *Store) ResumeCleanup(ctx context.Context) error {
	_, err := s.step(ctx, func(t *tx) (bool, error) {
		h, err := t.history()
		if err != nil {
			return false, err
		}
		return false, s.cleaner.Confirm(t.ctx, h)
	})
	if err != nil {
		return err
	}
	return s.runTasks(ctx, (*tx).doomBlobs, (*tx).clearBlobs, (*tx).claimBlobs)
}

// Cleaners returns the part of the store that decides about deleting, for this module's own use.
func (s *Store) Cleaners() []*cleanup.Cleaner { return []*cleanup.Cleaner{s.cleaner} }
