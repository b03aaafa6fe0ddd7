package transfer

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
)

// A sourceRoot is Source.Path. An import reads all its files through it.
//
// The import may run as root, while a user controls the tree. So a symbolic link that leaves the tree is
// followed only if its owner is root, or owns the target too. That holds for the file that is opened,
// however the tree changes meanwhile.
type sourceRoot string

// A linkError reports a symbolic link that an import does not follow.
type linkError struct{ link, target string }

func (e *linkError) Error() string {
	const format = "a link leads to %q, which belongs to somebody else: remove it, or allow it with: chown -h root %s"
	return fmt.Sprintf(format, e.target, display.ShellWord(e.link))
}

var errNotRegular = errors.New("not a regular file")

// holds reports whether a path without symbolic links is in the tree.
func (root sourceRoot) holds(path string) bool {
	relative, err := filepath.Rel(string(root), path)
	return err == nil && filepath.IsLocal(relative)
}

// open opens a regular file.
func (root sourceRoot) open(path string) (*os.File, error) {
	file, err := root.openAny(path)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = &fs.PathError{Op: "open", Path: path, Err: errNotRegular}
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// readFile is like os.ReadFile.
func (root sourceRoot) readFile(path string) ([]byte, error) {
	file, err := root.open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(file)
}

// readDir is like os.ReadDir.
func (root sourceRoot) readDir(path string) ([]fs.DirEntry, error) {
	directory, err := root.openAny(path)
	if err != nil {
		return nil, err
	}
	defer directory.Close()
	entries, err := directory.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, err
}

// stat is like os.Stat.
func (root sourceRoot) stat(path string) (fs.FileInfo, error) {
	info, err := os.Lstat(path)
	if err != nil || info.Mode()&fs.ModeSymlink == 0 {
		return info, err
	}
	return root.statTarget(path)
}
