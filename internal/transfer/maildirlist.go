package transfer

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// A Maildir may be in use during its import. Its server then renames files: it moves them from new
// to cur, and changes the flags in their names. Only the base of a name stays the same.

// A maildirFile is one message of a Maildir.
type maildirFile struct {
	path, name string
	uid        imap.UID // 0: not in the list of UIDs
	size       int64
}

func (f maildirFile) base() string {
	base, _ := cutInfo(f.name)
	return base
}

// readMaildir returns the messages without their UIDs and sizes. The result others has the paths of
// all other files and directories.
func (root sourceRoot) readMaildir(path string) (files []maildirFile, others []string, err error) {
	for _, sub := range []string{"new", "cur"} { // in the order in which messages move
		entries, err := root.readDir(filepath.Join(path, sub))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		for _, e := range entries {
			full := filepath.Join(path, sub, e.Name())
			mayBeFile := e.Type().IsRegular() || e.Type() == fs.ModeSymlink
			if strings.HasPrefix(e.Name(), ".") || !mayBeFile {
				others = append(others, full)
			} else {
				files = append(files, maildirFile{path: full, name: e.Name()})
			}
		}
	}
	return files, others, nil
}

// listMaildir lists messages in ascending order of UID. Messages without a UID come last, in the
// order of their file names, which begin with the time of delivery. The result others has the paths
// of all other files and directories.
func (root sourceRoot) listMaildir(path string, uids map[string]imap.UID) (files []maildirFile, others []string, err error) {
	named, others, err := root.readMaildir(path)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range named {
		info, err := os.Lstat(f.path)
		if errors.Is(err, fs.ErrNotExist) {
			continue // deleted, or renamed: see liveMaildir.unlisted
		}
		if err != nil {
			return nil, nil, err
		}
		f.uid = uids[f.base()]
		f.size = info.Size()
		files = append(files, f)
	}
	slices.SortFunc(files, func(a, b maildirFile) int {
		return cmp.Or(cmp.Compare(a.uid-1, b.uid-1), cmp.Compare(a.name, b.name)) // 0-1 is the highest UID
	})
	// If cur and new both contain a file with the same base name, the two messages would have the
	// same UID. Only one of the messages keeps this UID.
	for i := len(files) - 1; i > 0; i-- { // backwards, so that the file before still has its UID
		if files[i].uid == files[i-1].uid {
			files[i].uid = 0
		}
	}
	slices.SortStableFunc(files, func(a, b maildirFile) int { return cmp.Compare(a.uid-1, b.uid-1) })
	return files, others, nil
}

// maxListings limits how often a Maildir that keeps changing is read for the same purpose.
const maxListings = 4

// A liveMaildir finds the messages that were renamed or added after a Maildir was listed.
type liveMaildir struct {
	root   sourceRoot
	path   string
	listed map[string]bool        // bases of the messages that the import knows of
	latest map[string]maildirFile // the last listing, by base; nil until a file is missing
}

func (root sourceRoot) newLiveMaildir(path string, files []maildirFile) *liveMaildir {
	m := &liveMaildir{root: root, path: path, listed: make(map[string]bool, len(files))}
	for _, f := range files {
		m.listed[f.base()] = true
	}
	return m
}

// follow calls read with a file. If the file is missing, it calls read with the file's new name.
func (m *liveMaildir) follow[T any](f maildirFile, read func(maildirFile) (T, error)) (T, error) {
	result, err := read(f)
	for range maxListings {
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
		renamed, found := m.find(f)
		if !found {
			break
		}
		f.path = renamed.path
		f.name = renamed.name
		result, err = read(f)
	}
	return result, err
}

// find looks for a missing file under another name. One listing serves many files.
func (m *liveMaildir) find(missing maildirFile) (maildirFile, bool) {
	if m.latest == nil || m.latest[missing.base()].path == missing.path {
		files, _, err := m.root.readMaildir(m.path)
		if err != nil {
			return maildirFile{}, false // the caller reports the missing file
		}
		m.latest = make(map[string]maildirFile, len(files))
		for _, f := range files {
			m.latest[f.base()] = f
		}
	}
	f, found := m.latest[missing.base()]
	return f, found && f.path != missing.path
}

// unlisted returns the messages that no earlier listing had. They have arrived since, or were
// renamed while their directory was read.
func (m *liveMaildir) unlisted() ([]maildirFile, error) {
	files, _, err := m.root.readMaildir(m.path)
	if err != nil {
		return nil, err
	}
	m.latest = nil
	var added []maildirFile
	for _, f := range files {
		if !m.listed[f.base()] {
			m.listed[f.base()] = true
			added = append(added, f)
		}
	}
	return added, nil
}
