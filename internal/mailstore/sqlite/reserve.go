package sqlite

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/mailbox"
)

const (
	reserveName = "reserve"
	// pollEvery is the interval for checking whether a full disk has space again.
	pollEvery = time.Second
	// diskPerReserve is the least size of a disk, in reserves.
	diskPerReserve = 16
)

// A reserve is a file that only occupies space. On a full disk it is deleted, because removing
// messages needs space too, for SQLite's log. Until the reserve can be created again, the store
// accepts only as much new data as fits into free pages of the database.
type reserve struct {
	path string
	size int64 // 0: no reserve
	log  zerolog.Logger

	mu     sync.Mutex
	full   bool
	polled time.Time // when the free space was last checked
}

// newReserve creates the reserve of a data directory, at most a sixteenth of the disk.
func newReserve(dir string, size int64, log zerolog.Logger) *reserve {
	r := &reserve{path: filepath.Join(dir, reserveName), size: max(size, 0), log: log}
	if _, whole, err := diskSpace(dir); err == nil {
		r.size = min(r.size, whole/diskPerReserve)
	}
	r.poll()
	if free, _, err := diskSpace(dir); err == nil && free < r.workingSpace() {
		r.spend()
	}
	return r
}

// workingSpace is the share of the reserve that SQLite needs to open the database and to delete mail.
func (r *reserve) workingSpace() int64 { return r.size / 8 }

// spaceToCreate is the free space that a new reserve needs, so that the disk is not full again at once.
func (r *reserve) spaceToCreate() int64 { return r.size * 3 / 2 }

// spaceForLog is the share of the reserve that counts as room for emptying SQLite's log.
func (r *reserve) spaceForLog() int64 { return r.size * 3 / 4 }

// diskSpace returns the bytes available to this process on the disk of a directory, and the disk's
// size.
func diskSpace(dir string) (free, whole int64, err error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, 0, err
	}
	return int64(st.Bavail) * int64(st.Bsize), int64(st.Blocks) * int64(st.Bsize), nil
}

// spend deletes the reserve after a write found no space.
func (r *reserve) spend() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.full {
		r.log.Error().Str("folder", filepath.Dir(r.path)).Msg("no space left on the disk: new mail is refused, stored mail can be deleted")
	}
	r.full, r.polled = true, time.Now()
	_ = os.Remove(r.path) // it may not exist
}

// keepForStart takes the space that closing the store has freed on a full disk. Otherwise another program
// could take it, and SQLite could not open the database to delete mail.
func (r *reserve) keepForStart() {
	const enough = 1 << 20
	free, _, err := diskSpace(filepath.Dir(r.path))
	if err == nil && free > 0 && r.size > 0 && !exists(r.path) {
		_ = allocate(r.path, min(free, enough, r.size/2)) // a part helps too; poll removes it for its size
	}
}

// short reports whether the disk lacks space for another reserve.
func (r *reserve) short() bool {
	free, _, err := diskSpace(filepath.Dir(r.path))
	return err == nil && free < r.spaceToCreate()
}

// exhausted reports whether the disk is full. From time to time it checks the disk again.
func (r *reserve) exhausted() bool {
	r.mu.Lock()
	again := r.full && time.Since(r.polled) >= pollEvery
	full := r.full
	r.mu.Unlock()
	if again {
		return r.poll()
	}
	return full
}

// poll creates the reserve if it is missing, and reports whether the disk is too full for it.
func (r *reserve) poll() (full bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.polled = time.Now()
	was := r.full
	if fi, err := os.Stat(r.path); err != nil || fi.Size() != r.size {
		_ = os.Remove(r.path) // a reserve of another size may exist
		r.full = r.short()
		if !r.full && r.size > 0 {
			if err := allocate(r.path, r.size); err != nil {
				r.full = true
				_ = os.Remove(r.path)
			}
		}
	}
	switch {
	case r.full && !was:
		r.log.Warn().Str("folder", filepath.Dir(r.path)).Int64("reserve", r.size).Msg("little space left on the disk: new mail is refused")
	case was && !r.full:
		r.log.Info().Msg("the disk has space again")
	}
	return r.full
}

// roomFor returns an error if the disk is full, or is about to be, and the free pages of the database
// have too little room for this number of bytes.
func (t *tx) roomFor(op string, bytes int64) error {
	if !t.s.reserve.exhausted() {
		if t.canGrow(bytes) {
			return nil
		}
		t.s.reserve.spend()
	}
	free, _ := t.integer(`SELECT freelist_count * page_size FROM pragma_freelist_count, pragma_page_size`)
	if free < 2*bytes+t.s.reserve.workingSpace() {
		return mailbox.NoSpace(op, nil)
	}
	return nil
}

// canGrow reports whether the disk has room for new data twice: in SQLite's log, and in the database
// file. The file must also take the new pages that are in the log already. Otherwise the log could
// not be emptied, and no mail could be deleted.
func (t *tx) canGrow(bytes int64) bool {
	reserved := t.s.reserve.spaceForLog()
	bytes = min(bytes, t.s.reserve.size/2) // large amounts are mostly blobs and copies, which need few pages
	if reserved == 0 || t.s.wal.size+2*bytes <= reserved {
		return true
	}
	free, _, err := diskSpace(filepath.Dir(t.s.path))
	if err != nil {
		return true // the write will show it
	}
	file, err := os.Stat(t.s.path)
	if err != nil {
		return true
	}
	size, _ := t.integer(`SELECT page_count * page_size FROM pragma_page_count, pragma_page_size`)
	onlyInLog := size - file.Size()
	return onlyInLog+2*bytes <= free+reserved
}

// guardedBlobs accepts no blobs on a full disk, so that they do not use up the space of the reserve.
// Nor does it put them into an outdated copy of their directory.
type guardedBlobs struct {
	blob.Store
	folder *folder
}

// Put implements blob.Store.
func (f *guardedBlobs) Put(ctx context.Context, id blob.ID, r io.Reader) (int64, error) {
	if f.folder.cleaner.Outdated() {
		return 0, unavailable("store blob", cleanup.ErrWrongDatabase)
	}
	reserve := f.folder.reserve
	if reserve.exhausted() {
		return 0, mailbox.NoSpace("store blob", nil)
	}
	n, err := f.Store.Put(ctx, id, r)
	if errors.Is(err, syscall.ENOSPC) && reserve.short() { // not only this blob was too large: the disk is nearly full
		reserve.spend()
	}
	return n, err
}

// Trouble implements mailstore.Operation.
func (s *Store) Trouble() string {
	if s.reserve.exhausted() {
		return "mail cannot be stored: no space left on the disk"
	}
	return ""
}
