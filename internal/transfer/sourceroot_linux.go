package transfer

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// readFlags open a file without waiting for the writer of a named pipe.
const readFlags = unix.O_RDONLY | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC

// maxLinks limits the symbolic links in one path, as Linux does.
const maxLinks = 40

var errReplaced = errors.New("the file was replaced while it was opened")

// openAny opens a file of any type.
func (root sourceRoot) openAny(path string) (*os.File, error) {
	// Most paths have no links, and take one system call.
	fd, err := unix.Openat2(unix.AT_FDCWD, path, &unix.OpenHow{Flags: readFlags | unix.O_LARGEFILE, Resolve: unix.RESOLVE_NO_SYMLINKS})
	if err == nil {
		return os.NewFile(uintptr(fd), path), nil
	}

	target, err := root.resolve(path)
	if err != nil {
		return nil, err
	}
	defer target.handle.Close()
	if target.isSpecial() {
		return nil, &fs.PathError{Op: "open", Path: path, Err: errNotRegular}
	}
	file, err := os.OpenFile(path, readFlags, 0)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err == nil && !os.SameFile(info, target.info) {
		err = &fs.PathError{Op: "open", Path: path, Err: errReplaced}
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// statTarget describes the file to which a link leads.
func (root sourceRoot) statTarget(link string) (fs.FileInfo, error) {
	target, err := root.resolve(link)
	if err != nil {
		return nil, err
	}
	return target.info, target.handle.Close()
}

// A pinnedFile is open by O_PATH, so that no rename can put another file in its place.
type pinnedFile struct {
	handle *os.File // its name has no symbolic links, except for the last element of a link
	info   fs.FileInfo
}

func (f pinnedFile) owner() uint32 { return f.info.Sys().(*syscall.Stat_t).Uid }

// isSpecial reports whether f is a device, a pipe or a socket. These are never opened for reading.
func (f pinnedFile) isSpecial() bool { return !f.info.IsDir() && !f.info.Mode().IsRegular() }

// pin opens one entry of a directory, without following it. path is its whole name.
func pin(directory int, name, path string) (pinnedFile, error) {
	fd, err := unix.Openat(directory, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return pinnedFile{}, err
	}
	handle := os.NewFile(uintptr(fd), path)
	info, err := handle.Stat()
	if err != nil {
		handle.Close()
		return pinnedFile{}, err
	}
	return pinnedFile{handle, info}, nil
}

// resolve finds the file at a path, and judges each link on the way.
func (root sourceRoot) resolve(path string) (pinnedFile, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return pinnedFile{}, err
	}
	walk := pathWalk{root: root}
	target, err := walk.resolve(absolute)
	if errno, ok := err.(syscall.Errno); ok {
		err = &fs.PathError{Op: "open", Path: path, Err: errno}
	}
	return target, err
}

// A pathWalk resolves one path, an element at a time.
type pathWalk struct {
	root  sourceRoot
	links int // followed so far
}

func (w *pathWalk) resolve(absolute string) (pinnedFile, error) {
	current, err := pin(unix.AT_FDCWD, "/", "/")
	if err != nil {
		return pinnedFile{}, err
	}
	for name := range strings.FieldsFuncSeq(absolute, func(r rune) bool { return r == '/' }) {
		next, err := w.enter(current, name)
		current.handle.Close()
		if err != nil {
			return pinnedFile{}, err
		}
		current = next
	}
	return current, nil
}

// enter returns an entry of a directory, or its target.
func (w *pathWalk) enter(directory pinnedFile, name string) (pinnedFile, error) {
	path := filepath.Join(directory.handle.Name(), name)
	if name == ".." { // by name, because the directory may have been moved out of the tree
		return w.resolve(path)
	}
	entry, err := pin(int(directory.handle.Fd()), name, path)
	if err != nil || entry.info.Mode()&fs.ModeSymlink == 0 {
		return entry, err
	}
	defer entry.handle.Close()
	return w.follow(entry)
}

// follow returns the target of a link, if the import may read it.
func (w *pathWalk) follow(link pinnedFile) (pinnedFile, error) {
	w.links++
	if w.links > maxLinks {
		return pinnedFile{}, unix.ELOOP
	}
	buffer := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(int(link.handle.Fd()), "", buffer)
	if err != nil {
		return pinnedFile{}, err
	}
	path := string(buffer[:n])
	if !filepath.IsAbs(path) {
		path = filepath.Dir(link.handle.Name()) + "/" + path // Join would drop the element before ".."
	}
	target, err := w.resolve(path)
	if err != nil {
		return pinnedFile{}, err
	}
	mayRead := w.root.holds(target.handle.Name()) || link.owner() == 0 || link.owner() == target.owner()
	if mayRead || target.isSpecial() {
		return target, nil
	}
	target.handle.Close()
	return pinnedFile{}, &linkError{link: link.handle.Name(), target: target.handle.Name()}
}
