package fs

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// Files is the file system of a Store. Names are paths relative to the Store's directory, separated by
// slashes. Tests implement Files to simulate faults.
type Files interface {
	Mkdir(name string) error
	Create(name string) (File, error) // creates a new file for writing
	Open(name string) (File, error)   // for reading
	Rename(from, to string) error
	Remove(name string) error
	SyncDir(name string) error // makes a directory's entries durable
	ReadDir(name string) ([]fs.DirEntry, error)
}

// A File is an open file.
type File interface {
	io.Writer
	io.ReaderAt
	io.Closer
	Sync() error
	Size() (int64, error)
}

// OS returns the Files of a directory on disk. It creates the directory if necessary, with access only
// for the user of this process.
func OS(folder string) (Files, error) {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, err
	}
	// Sync the parent directory, so that the new directory survives a power loss.
	if err := osFiles(filepath.Dir(folder)).SyncDir("."); err != nil {
		return nil, err
	}
	return osFiles(folder), nil
}

type osFiles string

func (d osFiles) path(name string) string { return filepath.Join(string(d), filepath.FromSlash(name)) }

func (d osFiles) Mkdir(name string) error      { return os.Mkdir(d.path(name), 0o700) }
func (d osFiles) Rename(from, to string) error { return os.Rename(d.path(from), d.path(to)) }
func (d osFiles) Remove(name string) error     { return os.Remove(d.path(name)) }

func (d osFiles) ReadDir(name string) ([]fs.DirEntry, error) { return os.ReadDir(d.path(name)) }

func (d osFiles) Create(name string) (File, error) {
	return d.open(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
}

func (d osFiles) Open(name string) (File, error) { return d.open(name, os.O_RDONLY) }

func (d osFiles) open(name string, flags int) (File, error) {
	f, err := os.OpenFile(d.path(name), flags, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (d osFiles) SyncDir(name string) error { return atomicfile.SyncFolder(d.path(name)) }

type osFile struct{ *os.File }

func (f osFile) Size() (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return fi.Size(), nil
}

// statOnDisk describes the target of a name. The error is errors.ErrUnsupported for simulated files.
func statOnDisk(files Files, name string) (fs.FileInfo, error) {
	f, err := files.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	onDisk, ok := f.(osFile)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return onDisk.Stat()
}
