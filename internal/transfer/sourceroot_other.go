//go:build !linux

package transfer

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Without O_PATH, a link's owner and its target cannot be read together. So no link leaves the tree.

// openAny opens a file of any type.
func (root sourceRoot) openAny(path string) (*os.File, error) {
	target, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	if !root.holds(target) {
		return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrPermission}
	}
	base := string(root)
	if target == base { // it may be a single file
		base = filepath.Dir(base)
	}
	tree, err := os.OpenRoot(base)
	if err != nil {
		return nil, err
	}
	defer tree.Close()
	relative, err := filepath.Rel(base, target)
	if err != nil {
		return nil, err
	}
	return tree.OpenFile(relative, os.O_RDONLY|syscall.O_NONBLOCK, 0)
}

// statTarget describes the file to which a link leads.
func (root sourceRoot) statTarget(link string) (fs.FileInfo, error) {
	file, err := root.openAny(link)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return file.Stat()
}
