package sqlite

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/mailbox"
)

// List returns the backups in the directory, the oldest first.
func (f *Backups) List() []mailstore.BackupPoint {
	list := make([]mailstore.BackupPoint, len(f.list))
	for i, e := range f.list {
		list[i] = mailstore.BackupPoint{Time: e.Time, Size: e.Size}
	}
	return list
}

// Verify reads the whole directory and compares it with the checksums. It calls report for each file
// that is damaged or missing.
func (f *Backups) Verify(ctx context.Context, report func(fault string)) error {
	if f.db == nil {
		return f.verifyWhole(ctx, report)
	}
	if vanished := f.Vanished(); vanished != "" {
		report(vanished)
	}
	if f.lacksIndex {
		report(lostIndex(f.dir))
	}
	fault, err := f.databaseFault(ctx)
	if err != nil {
		return failure("verify backups", err)
	}
	if fault != "" {
		report(fault)
		return nil
	}
	f.verifyRoutes(report)
	for _, e := range slices.Backward(f.earlier()) {
		fault := f.verifyChanges(ctx, e)
		if fault != "" {
			report(fmt.Sprintf("%s %s: the backup of %s and all earlier ones cannot be restored",
				f.changesPath(e.Number), fault, e.Time.Local().Format(time.DateTime)))
			break
		}
	}
	return failure("verify backups", f.verifyBodies(ctx, report))
}

// databaseFault returns the fault of the database of the newest backup, or "".
func (f *Backups) databaseFault(ctx context.Context) (string, error) {
	if f.lacksIndex {
		err := f.checkUnindexed()
		if mailbox.KindOf(err) == mailbox.Corrupt {
			return err.Error(), nil
		}
		return "", err
	}
	sum, err := hashDatabase(ctx, f.file, f.newest().Size)
	if err != nil {
		return "", err
	}
	if sum != f.newest().Hash { // its tables may not be readable, and all earlier backups need it too
		return f.databasePath() + " is damaged: no backup in this directory can be restored", nil
	}
	// The checksums only show that the backup equals the store, which may have been damaged.
	fault, err := structuralDamage(f.db)
	if fault != "" {
		fault = f.databasePath() + " was made from a damaged store; restore an earlier backup with --at: " + fault
	}
	return fault, err
}

// verifyWhole checks the backup in a directory that is a whole store. There are no checksums, so a copy
// of the database is opened and each message compared with its own hash.
func (f *Backups) verifyWhole(ctx context.Context, report func(fault string)) error {
	s := &BackupStore{backups: f}
	err := s.open(ctx, time.Time{})
	if err == nil {
		for _, omission := range s.Omissions() {
			report(omission)
		}
		err = s.Check(ctx, mailstore.CheckOptions{}, func(found mailstore.Finding) {
			if found.Lost {
				report(found.What)
			}
		})
	}
	err = failure("verify backups", err)
	if _, unfit := errors.AsType[unfitLogError](err); unfit || mailbox.KindOf(err) == mailbox.Corrupt {
		report(fmt.Sprintf("%s is damaged: %v", f.file.Name(), err))
		err = nil
	}
	return errors.Join(err, s.closeCopy())
}

// hashDatabase returns the hash of a file with a database. If the file is shorter than the given
// size, the hash is of another content, and so differs.
func hashDatabase(ctx context.Context, file *os.File, size int64) (string, error) {
	h := newPageHash()
	content := &contextReader{ctx, io.NewSectionReader(file, 0, size)}
	_, err := io.CopyBuffer(h, content, make([]byte, 1<<20)) // h needs the first page in one piece
	return h.sum(), err
}

// contextReader is a reader that fails when its context ends.
type contextReader struct {
	ctx context.Context
	io.Reader
}

func (r *contextReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(b)
}

// verifyChanges returns the fault of a changesFile, or "".
func (f *Backups) verifyChanges(ctx context.Context, e backupEntry) string {
	if e.Damaged {
		return "is from a damaged database"
	}
	file, err := os.Open(f.changesPath(e.Number))
	if os.IsNotExist(err) {
		return "is missing"
	}
	if err != nil {
		return err.Error()
	}
	defer file.Close()
	h := sha256.New()
	if _, err := io.Copy(h, &contextReader{ctx, file}); err != nil {
		return err.Error()
	}
	if hex.EncodeToString(h.Sum(nil)) != e.Changes {
		return "is damaged"
	}
	return ""
}

// verifyBodies reads the bodies of the newest backup, and the blobs of the earlier ones.
func (f *Backups) verifyBodies(ctx context.Context, report func(string)) error {
	blobs, err := f.readBodies()
	if err != nil {
		return err
	}
	codec, err := incoming.NewCodec(false)
	if err != nil {
		return err
	}
	defer codec.Close()
	damage, err := damagedMail(ctx, f.db, codec)
	if err != nil {
		return err
	}
	if damage.Count() > 0 {
		report("the newest backup has messages that were damaged in the store:\n" + damage.Error())
	}
	check := func(ref neededBlob) error {
		fault := ""
		sound, err := ref.sound(ctx, codec, blobs)
		switch {
		case mailbox.KindOf(err) == mailbox.NonExistent:
			fault = "is missing"
		case err != nil:
			fault = err.Error()
		case !sound:
			fault = `is damaged. If "imapd check-store" names this blob too, see docs/guides/damaged-store.md. ` +
				"Otherwise delete the file: the next backup copies it again, unless the message was deleted"
		}
		if fault != "" {
			name := ref.id.String()
			report(filepath.Join(f.dir, blobsName, name[:2], name[2:]) + ", a message, " + fault)
		}
		return ctx.Err()
	}
	if err := eachNeededBlob(f.db, check); err != nil {
		return err
	}
	checkEarlier := func(id blob.ID, hash [16]byte) error { return check(neededBlob{id: id, hash: hash[:]}) }
	for _, e := range f.earlier() {
		err := f.changes(e, checkEarlier, nil)
		if err != nil && ctx.Err() != nil { // verifyChanges has reported other errors
			return err
		}
	}
	return nil
}

// soundBlob reads a blob, and reports whether it matches its blobHash or the checksums of its frames.
// Earlier versions record a hash also for a blob with frames, which then never matches.
func soundBlob(codec *incoming.Codec, b blob.Blob, want []byte) (sound bool, err error) {
	if !bytes.Equal(want, make([]byte, 16)) {
		h := sha256.New()
		_, err = io.Copy(h, io.NewSectionReader(b, 0, math.MaxInt64))
		if err != nil || bytes.HasPrefix(h.Sum(nil), want) {
			return err == nil, err
		}
	}
	b, err = codec.OpenFrames(nil, b)
	if err == nil {
		_, err = io.Copy(io.Discard, io.NewSectionReader(b, 0, b.Size()))
	}
	return err == nil, nil
}
