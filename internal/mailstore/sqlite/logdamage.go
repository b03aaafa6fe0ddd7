package sqlite

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// Suffixes of the database's path, for copies of a damaged log.
const (
	// damagedLogSuffix is followed by a time. The store reports a loss while such a file exists.
	damagedLogSuffix = "-wal.damaged-"
	// pendingLogSuffix is the copy's name until the store has jumped, so that a crash repeats the jump.
	pendingLogSuffix = "-wal.pending"
	// tornLogSuffix is the same for a log that proves no loss. This copy is deleted after the jump.
	tornLogSuffix = "-wal.torn"
)

// repairLog repairs the log if that is safe, and otherwise copies it if SQLite is about to drop commits
// from it. It must precede the first connection.
func (s *Store) repairLog() error {
	log, err := os.OpenFile(s.path+"-wal", os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer log.Close()
	pageSize := pageSizeOf(s.path)
	damage, err := scanLog(log, pageSize)
	if err != nil || damage.commits == 0 {
		return err
	}
	for _, patch := range damage.patches() {
		repaired, err := patchLog(log, damage.offset, patch, pageSize)
		if err != nil {
			return err
		}
		if repaired {
			s.o.Log.Warn().Str("file", log.Name()).Int("commits", damage.commits).
				Msg("the write-ahead log of the mail database was damaged, and is repaired without loss: check the disk")
			return nil
		}
	}
	suffix := tornLogSuffix
	if damage.acknowledged {
		suffix = pendingLogSuffix
		s.o.Log.Error().Str("file", log.Name()).Int("commits", damage.commits).
			Msg("the write-ahead log of the mail database is damaged: acknowledged changes are lost, and UIDs jump ahead")
	} else {
		s.o.Log.Warn().Str("file", log.Name()).
			Msg("the last commit before a crash is incomplete or damaged, and is dropped: UIDs jump ahead")
	}
	return atomicfile.Fill(s.path+suffix, func(copied *os.File) error {
		if _, err := log.Seek(0, io.SeekStart); err != nil {
			return err
		}
		_, err := io.Copy(copied, log)
		return err
	})
}

// patchLog writes a patch at an offset, if the log is intact with it.
func patchLog(log *os.File, offset int64, patch []byte, pageSize int) (repaired bool, err error) {
	if patch == nil {
		return false, nil
	}
	end := offset + int64(len(patch))
	patched := io.MultiReader(
		io.NewSectionReader(log, 0, offset),
		bytes.NewReader(patch),
		io.NewSectionReader(log, end, math.MaxInt64-end))
	left, err := scanLog(patched, pageSize)
	if err != nil || left.commits > 0 {
		return false, err
	}
	if _, err := log.WriteAt(patch, offset); err != nil {
		return false, err
	}
	return true, log.Sync()
}

// pageSizeOf returns the page size of a database that no connection has open.
func pageSizeOf(path string) int {
	const field, least = 16, 512
	file, err := os.Open(path)
	if err != nil {
		return pageSize // opening the database reports the error
	}
	defer file.Close()
	var b [2]byte
	_, err = file.ReadAt(b[:], field)
	size := int(binary.BigEndian.Uint16(b[:]))
	if err != nil || size == 0 || size%least != 0 {
		return pageSize
	}
	return size
}

// noticeLostLog compares the database with the mark of a crashed run, which may be nil. If commits are
// missing, it leaves a pending log for jumpAfterDamagedLog.
func (s *Store) noticeLostLog(ctx context.Context, mark *logMark) error {
	pending := s.path + pendingLogSuffix
	if mark == nil || exists(pending) {
		return nil
	}
	h, err := s.readOne(ctx, "read history", historyOf)
	if err != nil || !mark.provesLoss(h) {
		return err
	}
	s.o.Log.Error().Str("file", s.path+"-wal").
		Msg("the write-ahead log of the mail database is missing or incomplete: acknowledged changes are lost, and UIDs jump ahead")
	if torn := s.path + tornLogSuffix; exists(torn) {
		return os.Rename(torn, pending)
	}
	return atomicfile.Fill(pending, func(file *os.File) error {
		_, err := file.Write(mark.header[:]) // see wasGivenUp
		return err
	})
}

// jumpAfterDamagedLog ensures that the UIDs of lost messages are not used again.
func (s *Store) jumpAfterDamagedLog(ctx context.Context) error {
	lost := exists(s.path + pendingLogSuffix)
	if !lost && !exists(s.path+tornLogSuffix) {
		return nil
	}
	// The database is still the one that owns the blobs, so only the record must follow.
	owner, _ := s.ownerFile().Load(ctx) // claimBlobs reports the error
	line := s.line
	if err := s.jump(ctx); err != nil {
		return err
	}
	if owner != nil && owner.Line == line {
		owner.Line, owner.Position = s.line, 0
		if err := s.ownerFile().Save(ctx, owner); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(s.path + tornLogSuffix); err != nil || !lost {
		return err
	}
	name := s.path + damagedLogSuffix + time.Now().UTC().Format("20060102T150405Z")
	if err := os.Rename(s.path+pendingLogSuffix, name); err != nil {
		return err
	}
	return atomicfile.SyncFolder(s.o.Dir)
}

// DamagedLogs returns the copies of write-ahead logs from which acknowledged changes were lost. An
// operator deletes them to confirm the loss.
func (s *Store) DamagedLogs() (paths []string) {
	entries, _ := os.ReadDir(s.o.Dir) // Ready reports a missing directory
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), databaseName+damagedLogSuffix) {
			paths = append(paths, filepath.Join(s.o.Dir, e.Name()))
		}
	}
	return paths
}
