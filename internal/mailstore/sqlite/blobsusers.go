package sqlite

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// Each open store has a shared lock on the directory of its blobs. So it can tell whether a copy of its
// database runs on the same directory, as after "cp -a" of a symbolic link. Some network file
// systems have no such locks, and then nothing is known.

// lockBlobs takes the shared lock.
func (s *Store) lockBlobs() {
	folder, err := os.Open(filepath.Join(s.o.Dir, blobsName))
	if err == nil {
		s.blobsLock = folder
		_ = syscall.Flock(int(folder.Fd()), syscall.LOCK_SH)
	}
}

// sharesBlobs reports whether another store has the same directory open.
func (s *Store) sharesBlobs() bool {
	if s.blobsLock == nil {
		return false
	}
	descriptor := int(s.blobsLock.Fd())
	err := syscall.Flock(descriptor, syscall.LOCK_EX|syscall.LOCK_NB)
	_ = syscall.Flock(descriptor, syscall.LOCK_SH) // a failed attempt has released it too
	return errors.Is(err, syscall.EWOULDBLOCK)
}

// unlockBlobs releases the lock, even if a child process that is starting has its descriptor.
func (s *Store) unlockBlobs() error {
	if s.blobsLock == nil {
		return nil
	}
	_ = syscall.Flock(int(s.blobsLock.Fd()), syscall.LOCK_UN)
	return s.blobsLock.Close()
}
