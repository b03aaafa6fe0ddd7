package migration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A backup is a copy of the store of a stopped node.
type backup string

// isStoreFile reports whether a file or directory of the data directory belongs to the store.
func isStoreFile(name string) bool { return strings.HasPrefix(name, "mail.db") || name == "blobs" }

func copyStore(t *testing.T, from, to string) {
	t.Helper()
	entries, err := os.ReadDir(from)
	must(t, err)
	for _, e := range entries {
		source, target := filepath.Join(from, e.Name()), filepath.Join(to, e.Name())
		switch {
		case !isStoreFile(e.Name()):
		case e.IsDir():
			must(t, os.CopyFS(target, os.DirFS(source)))
		default:
			content, err := os.ReadFile(source)
			must(t, err)
			must(t, os.WriteFile(target, content, 0o600))
		}
	}
}

func (l *lab) backUp() backup {
	l.t.Helper()
	dir := l.t.TempDir()
	l.front.stop()
	copyStore(l.t, l.front.data(), dir)
	l.restart()
	return backup(dir)
}

// restore replaces the store. On a new machine, all other files of the node are lost.
func (l *lab) restore(b backup, newMachine bool) {
	l.t.Helper()
	l.front.stop()
	entries, err := os.ReadDir(l.front.data())
	must(l.t, err)
	for _, e := range entries {
		if newMachine || isStoreFile(e.Name()) {
			must(l.t, os.RemoveAll(filepath.Join(l.front.data(), e.Name())))
		}
	}
	copyStore(l.t, string(b), l.front.data())
	l.restart()
}
