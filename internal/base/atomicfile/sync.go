package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sync/errgroup"
)

// syncsAtOnce is the number of files that are synced together. They share the flushes of the disk.
const syncsAtOnce = 32

// SyncTree makes a file, or a directory with all that it contains, survive a loss of power. That
// includes the directories that lead to it, which may be new too. After many writes, this is cheaper
// than syncing each file at once.
func SyncTree(root string) error {
	resolved, err := filepath.EvalSymlinks(root)
	if err != nil {
		return err
	}
	var syncs errgroup.Group
	syncs.SetLimit(syncsAtOnce)
	err = filepath.WalkDir(resolved, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && (entry.IsDir() || entry.Type().IsRegular()) {
			syncs.Go(func() error { return sync(path, entry.IsDir()) })
		}
		return err
	})
	return errors.Join(err, syncs.Wait(), SyncParents(root))
}

// SyncFiles is SyncTree for some files of directories that may also have those of other users.
func SyncFiles(paths []string) error {
	var syncs errgroup.Group
	syncs.SetLimit(syncsAtOnce)
	directories := map[string]bool{}
	for _, path := range paths {
		syncs.Go(func() error { return sync(path, false) })
		if directory := filepath.Dir(path); !directories[directory] {
			directories[directory] = true
			syncs.Go(func() error { return SyncParents(path) })
		}
	}
	return syncs.Wait()
}

// SyncParents makes the name of a file or directory survive a loss of power, and those that lead to it.
func SyncParents(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	for path != filepath.Dir(path) {
		path = filepath.Dir(path)
		err := sync(path, true)
		// This process has not created a directory that it cannot read.
		if err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

func sync(path string, isDir bool) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	err = f.Sync()
	unsupported := errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EROFS) || errors.Is(err, errors.ErrUnsupported)
	if isDir && unsupported { // as on CIFS, or above a mount point
		err = nil
	}
	return errors.Join(err, f.Close())
}
