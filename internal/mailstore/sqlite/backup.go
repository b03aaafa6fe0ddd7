package sqlite

import (
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

const opBackup = "back up"

// BackUp implements mailstore.Backuper. The backup includes all commits from before the call.
func (s *Store) BackUp(ctx context.Context, dir string, keep int) (mailstore.Backup, error) {
	f, err := createBackups(dir)
	if err != nil {
		return mailstore.Backup{}, failure(opBackup, err)
	}
	done, err := s.backUpTo(ctx, f, max(keep, 1))
	err = errors.Join(err, f.Close())
	committed := !done.Time.IsZero()
	if !committed && diskFull(err) && mailbox.KindOf(err) != mailbox.Corrupt {
		text := "no space left for a backup in " + dir + ": make room there, or lower --keep"
		return done, &mailbox.Error{Kind: mailbox.Limit, Op: opBackup, Text: text, Err: err}
	}
	if !committed {
		return done, failure(opBackup, err)
	}
	done.Vanished = f.Vanished()
	done.Damaged = done.Damaged || f.lacksEarlier
	if err := s.backedUp(f, done); err != nil { // as on a full disk, when a backup matters most
		s.o.Log.Warn().Err(err).Msg("the backup is complete, but the status cannot record it")
	}
	if err != nil {
		const text = "the new backup is complete, but the old ones could not be tidied up"
		return done, &mailbox.Error{Kind: mailbox.KindOf(err), Op: opBackup, Text: text, Err: err}
	}
	return done, nil
}

// backUpTo adds a backup to an open directory. If its disk is full, it makes room and tries again.
func (s *Store) backUpTo(ctx context.Context, f *Backups, keep int) (mailstore.Backup, error) {
	if err := s.noticeVanished(f); err != nil {
		return mailstore.Backup{}, err
	}
	first := &backupRun{Backups: f, s: s}
	err := first.run(ctx, keep)
	if !diskFull(err) || !first.done.Time.IsZero() || first.unverified || len(f.list) == 0 {
		return first.done, err
	}
	if roomErr := f.makeRoom(ctx, max(keep-1, 1), s.codec); roomErr != nil {
		return first.done, errors.Join(roomErr, err)
	}
	second := &backupRun{Backups: f, s: s}
	err = second.run(ctx, keep)
	return second.done, err
}

// A backupRun is one run of BackUp.
type backupRun struct {
	*Backups
	s     *Store
	blobs blob.Store           // bodies in the directory
	spare map[blob.ID]struct{} // bodies in the directory that the new backup does not need
	lack  []neededBlob         // bodies of which the directory has no intact copy yet
	new   backupEntry
	done  mailstore.Backup
	// unverified means that earlier backups may have mail that the new one lacks. They all stay.
	unverified bool
}

// run makes one backup. It commits the changes of the directory's database last. So if it is
// interrupted, the newest backup is the same as before.
func (b *backupRun) run(ctx context.Context, keep int) (err error) {
	if b.blobs, err = b.bodies(); err != nil {
		return err
	}
	if b.spare, err = blobSet(ctx, b.blobs); err != nil {
		return err
	}
	if err := b.copyRoutes(); err != nil {
		return err
	}
	b.s.keepBlobs.RLock()
	defer b.s.keepBlobs.RUnlock()
	changes, err := b.copyDatabase(ctx)
	defer changes.abort() // has no effect after commit
	if err != nil {
		return err
	}
	if err := b.copyBodies(ctx); err != nil {
		return err
	}
	if err := b.commit(b.new, changes); err != nil {
		return err
	}
	b.done.Time = b.new.Time
	b.done.Size = b.new.Size
	if b.unverified {
		keep = len(b.list)
	}
	b.done.Kept = min(len(b.list), keep)
	return b.prune(ctx, keep, b.blobs, b.spare)
}

// copyDatabase replaces the pages of the directory's database that differ from the store, in a
// transaction that stays open. It returns the file with the replaced pages, which is nil if the
// directory had no backup.
func (b *backupRun) copyDatabase(ctx context.Context) (_ *changesFile, err error) {
	// SQLite cannot use its log from the beginning while the backup reads old pages, so the log
	// grows. Afterwards release moves these pages into the database, not the writer.
	release := b.s.wal.pin()
	defer func() { b.s.wal.report(release()) }()
	c, err := b.s.connect(b.s.o.ReaderCache)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	defer context.AfterFunc(ctx, c.Interrupt)()
	if err := c.Exec(`BEGIN`); err != nil {
		return nil, err
	}
	b.new.Time = time.Now().UTC().Truncate(time.Second)
	if err := b.checkSnapshot(ctx, c); err != nil {
		return nil, err
	}
	if err := b.checkSuccession(ctx, c); err != nil {
		return nil, err
	}
	if err := b.compareBlobs(c); err != nil {
		return nil, err
	}
	changes, err := b.begin(b.spare)
	if err != nil {
		return nil, err
	}
	previous := b.newest()
	p := pageCopier{
		from:    c,
		to:      b.db,
		old:     b.file,
		oldSize: previous.Size,
		number:  previous.Number + 1,
		changes: changes,
		cache:   b.cache,
	}
	if err := p.run(); err != nil {
		return changes, err
	}
	b.new.Number = p.number
	b.new.Size = p.size
	b.new.Hash = p.hash.sum()
	b.done.Written = p.written
	if changes != nil && p.oldHash.sum() != previous.Hash {
		changes.damaged = true
		b.done.Damaged = true
	}
	return changes, nil
}

// compareBlobs compares the blobs that a snapshot of the store needs with those in the directory. It
// sets b.lack, and removes the needed blobs from b.spare.
func (b *backupRun) compareBlobs(snapshot *sqlite3.Conn) error {
	faulty := make(map[string]bool)
	for _, id := range b.newest().FaultyBlobs {
		faulty[id] = true
	}
	return eachNeededBlob(snapshot, func(ref neededBlob) error {
		_, ref.copied = b.spare[ref.id]
		delete(b.spare, ref.id)
		if !ref.copied || faulty[ref.id.String()] {
			b.lack = append(b.lack, ref)
		}
		return nil
	})
}

// copyBodies copies the bodies of which the directory has no intact copy yet. A fault of one body does
// not keep it from copying the others.
func (b *backupRun) copyBodies(ctx context.Context) error {
	copier := blobCopier{from: b.s.blobs, to: b.blobs, codec: b.s.codec}
	faults := make(map[blob.ID]string)
	for _, ref := range b.lack {
		written, fault, err := copier.copy(ctx, ref)
		if err != nil {
			return err
		}
		b.done.Written += written
		if fault != "" {
			faults[ref.id] = fault
			b.new.FaultyBlobs = append(b.new.FaultyBlobs, ref.id.String())
		}
	}
	if len(faults) == 0 {
		return nil
	}
	b.done.Missing += len(faults)
	return b.s.read(ctx, opBackup, func(c *sqlite3.Conn) error {
		b.done.Lost = describeDamage(c, faults, b.done.Lost)
		return nil
	})
}
