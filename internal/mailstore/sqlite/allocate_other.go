//go:build !linux

package sqlite

import (
	"errors"
	"os"
)

// allocate creates a file that occupies size bytes of the disk.
func allocate(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(fill(f, size), f.Close())
}
