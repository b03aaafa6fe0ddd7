package sqlite

import (
	"cmp"
	"context"
	"errors"
	"os"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/mailbox"
)

// blobSet returns the IDs of all blobs.
func blobSet(ctx context.Context, blobs blob.Store) (map[blob.ID]struct{}, error) {
	set := make(map[blob.ID]struct{})
	for info, err := range blobs.List(ctx) {
		if err != nil {
			return nil, err
		}
		set[info.ID] = struct{}{}
	}
	return set, nil
}

// prune deletes the oldest backups until keep are left, and those of the spare blobs that no earlier
// backup needs. Such blobs can also be left by an interrupted backup. It needs no free space.
func (f *Backups) prune(ctx context.Context, keep int, blobs blob.Store, spare map[blob.ID]struct{}) error {
	old := f.list[:max(len(f.list)-keep, 0)]
	f.list = f.list[len(old):]
	var indexErr error
	if len(old) > 0 {
		indexErr = f.writeIndex(f.list)
	}
	if indexErr != nil && !diskFull(indexErr) {
		return indexErr
	}
	for _, e := range old {
		if err := os.Remove(f.changesPath(e.Number)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if err := f.pruneRoutes(); err != nil {
		return err
	}
	stillNeeded := func(id blob.ID, _ [16]byte) error {
		delete(spare, id)
		return nil
	}
	for _, e := range f.earlier() {
		err := f.changes(e, stillNeeded, nil)
		if errors.Is(err, os.ErrNotExist) || mailbox.KindOf(err) == mailbox.Corrupt {
			f.lacksEarlier = true
			clear(spare) // the file may come back
		} else if err != nil {
			return err
		}
	}
	for id := range spare {
		if err := blobs.Delete(ctx, id); err != nil {
			return err
		}
	}
	if indexErr != nil { // after a crash up to here, the index names deleted backups until the next prune
		return f.writeIndex(f.list)
	}
	return nil
}

// makeRoom undoes a backup that has found the disk full, and deletes the oldest backups until keep are
// left. It first verifies the newest one, because it may be the only one afterwards.
func (f *Backups) makeRoom(ctx context.Context, keep int, codec *incoming.Codec) error {
	if f.db.InTransaction() {
		if err := f.db.Exec(`ROLLBACK`); err != nil {
			return err
		}
	}
	blobs, err := f.bodies()
	if err != nil {
		return err
	}
	spare, err := blobSet(ctx, blobs)
	if err != nil {
		return err
	}
	// Reading the database completes the rollback, which must precede the hash of its file.
	err = eachNeededBlob(f.db, func(ref neededBlob) error {
		delete(spare, ref.id)
		return nil
	})
	if err != nil {
		return err
	}
	if err := f.verifyNewest(ctx, codec, blobs); err != nil {
		return err
	}
	return f.prune(ctx, keep, blobs, spare)
}

// verifyNewest returns an error if the newest backup is damaged, so that an earlier one may be better.
func (f *Backups) verifyNewest(ctx context.Context, codec *incoming.Codec, blobs blob.Store) error {
	const text = `the newest backup is damaged, so no earlier one is deleted to make room: run "imapd backup verify"`
	refusal := refuse(mailbox.Corrupt, opBackup, text)
	fault, err := f.databaseFault(ctx)
	if err != nil {
		return err
	}
	if fault != "" {
		return refusal
	}
	damage, err := damagedMail(ctx, f.db, codec)
	if err != nil {
		return err
	}
	if damage.Count() > 0 {
		return refusal
	}
	return eachNeededBlob(f.db, func(ref neededBlob) error {
		if sound, _ := ref.sound(ctx, codec, blobs); !sound { // verify names the cause
			return cmp.Or(ctx.Err(), refusal)
		}
		return nil
	})
}
