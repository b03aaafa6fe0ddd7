package sqlite

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// headerSize is the size of the header of a database file.
const headerSize = 100

// The faults that a fileGuard finds.
var (
	errMoved = errors.New("was moved, deleted or replaced while the store was open: put it back, or restart; " +
		"a deleted file can be saved only before the restart (docs/guides/damaged-store.md)")
	errOverwritten = errors.New("was overwritten while the store was open: stop the server, and copy the file again")
)

// A fileGuard notices when the open database is no longer the one that the next start would find.
// SQLite would continue with the old file, and all further commits would be lost.
type fileGuard struct {
	// file stays open as long as the store: closing any descriptor releases SQLite's locks.
	file  *os.File
	paths map[string]syscall.Stat_t // of the database, its log and the directory of the blobs

	mu          sync.Mutex
	header      [headerSize]byte // after the last checkpoint
	modified    time.Time        // likewise
	unsure      bool             // a checkpoint is running or has failed, so the file may have changed
	overwritten bool
}

// newFileGuard must be called when the database and its log are open.
func newFileGuard(path string) (*fileGuard, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	g := &fileGuard{file: file, paths: make(map[string]syscall.Stat_t)}
	g.remember(nil)
	for _, name := range []string{path, path + "-wal", filepath.Join(filepath.Dir(path), blobsName)} {
		var info syscall.Stat_t
		if syscall.Stat(name, &info) == nil { // with Options.VFS or Files, it need not exist
			g.paths[name] = info
		}
	}
	return g, nil
}

// readHeader returns the header, with zeros for a missing part.
func (g *fileGuard) readHeader() (header [headerSize]byte, err error) {
	_, err = g.file.ReadAt(header[:], 0)
	return header, ignoreEOF(err)
}

// remember records the state of the file after a checkpoint with the given result.
func (g *fileGuard) remember(result error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	header, readErr := g.readHeader()
	info, statErr := g.file.Stat()
	g.unsure = errors.Join(result, readErr, statErr) != nil
	if !g.unsure {
		g.header = header
		g.modified = info.ModTime()
	}
}

// check returns an error if the files have been replaced or overwritten.
func (g *fileGuard) check() error {
	g.mu.Lock()
	err := g.checkHeader()
	g.mu.Unlock()
	if err != nil {
		return err
	}
	for path, opened := range g.paths {
		var now syscall.Stat_t // os.Stat would allocate in each transaction
		err := syscall.Stat(path, &now)
		if err == syscall.ENOENT || err == nil && (now.Dev != opened.Dev || now.Ino != opened.Ino) {
			return fmt.Errorf("%s %w", path, errMoved)
		}
	}
	return nil
}

// checkHeader notices a copy over the file, which keeps its identity. The caller holds mu.
func (g *fileGuard) checkHeader() error {
	if !g.unsure && !g.overwritten {
		header, err := g.readHeader()
		if err == nil && header != g.header {
			// A failed write-back can change the header too, but not the time.
			info, err := g.file.Stat()
			g.overwritten = err == nil && !info.ModTime().Equal(g.modified)
		}
	}
	if g.overwritten {
		return fmt.Errorf("%s %w", g.file.Name(), errOverwritten)
	}
	return nil
}

// checkpoint calls run, which writes to the database file, unless that file was overwritten. Calls
// must not overlap. A nil fileGuard only calls run.
func (g *fileGuard) checkpoint(run func() error) error {
	if g == nil {
		return run()
	}
	g.mu.Lock()
	err := g.checkHeader()
	g.unsure = true
	g.mu.Unlock()
	if err != nil {
		return err
	}
	err = run()
	g.remember(err)
	return err
}

// checkFiles returns an error if the store must not be changed, because its files were replaced.
func (s *Store) checkFiles() error {
	if s.guard == nil { // the store is being opened
		return nil
	}
	fault := s.guard.check()
	if fault == nil {
		s.replaced.Store(false)
		return nil
	}
	if !s.replaced.Swap(true) {
		s.o.Log.Error().Err(errors.Join(fault, s.detachLog(fault))).
			Msg("the mail database was replaced under the running server: new mail is deferred")
	}
	return fault
}

// detachLog ensures that the next start does not apply the log to another database.
func (s *Store) detachLog(fault error) error {
	if errors.Is(fault, errOverwritten) {
		return os.Rename(s.path+"-wal", s.path+"-wal.replaced")
	}
	return s.wal.emptyUnlessClosed() // this also completes the old file, wherever it is now
}
