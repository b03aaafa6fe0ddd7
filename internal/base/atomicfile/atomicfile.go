// Package atomicfile replaces the content of files. Other processes, and the system after a crash,
// see either the old or the new content.
package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// partial follows the name of a file in that of its unfinished replacement.
const partial = ".partial"

// IsPartial reports whether a path is that of an unfinished replacement.
func IsPartial(path string) bool { return strings.Contains(filepath.Base(path), partial) }

// Write creates or replaces a file. When it returns nil, the content survives a loss of power.
func Write(path string, content []byte, mode fs.FileMode) error {
	return Fill(path, func(f *os.File) error {
		if err := f.Chmod(mode); err != nil {
			return err
		}
		_, err := f.Write(content)
		return err
	})
}

// Fill is like Write, but a function writes the content. The function gets a new file with the mode
// 0600, and may change its mode and owner. If the function fails, the old file stays. Of
// two calls for one path at the same time, the earlier one may fail.
func Fill(path string, write func(*os.File) error) error {
	folder := filepath.Dir(path)
	prefix := filepath.Base(path) + partial
	old, _ := os.ReadDir(folder) // CreateTemp reports the error
	for _, e := range old {
		if strings.HasPrefix(e.Name(), prefix) { // left by a crash, and perhaps very large
			os.Remove(filepath.Join(folder, e.Name()))
		}
	}
	return Replace(path, write)
}

// Replace is like Fill, but does not search the directory for files that a crash has left. It is for
// callers that write many files to one directory, and clean it up themselves.
func Replace(path string, write func(*os.File) error) error {
	folder := filepath.Dir(path)
	f, err := os.CreateTemp(folder, filepath.Base(path)+partial+"*")
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return SyncFolder(folder)
}

// SyncFolder makes the names in a directory survive a loss of power.
func SyncFolder(path string) error {
	d, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
