package acme

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/filelock"
)

// A Folder is a Store in a directory. All nodes that share a certificate need access to it.
type Folder string

func (f Folder) file() string { return filepath.Join(string(f), "acme.json") }

// Load implements Store.
func (f Folder) Load(context.Context) ([]byte, error) {
	data, err := os.ReadFile(f.file())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// Update implements Store. The lock ends with the process, even if it is killed.
func (f Folder) Update(ctx context.Context, change func([]byte) ([]byte, error)) (err error) {
	lock, err := filelock.Open(f.file()+".lock", ErrBusy)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	old, err := f.Load(ctx)
	if err != nil {
		return err
	}
	data, err := change(old)
	if err != nil {
		return err
	}
	return atomicfile.Write(f.file(), data, 0o600)
}
