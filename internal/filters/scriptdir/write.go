package scriptdir

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// SettingsFile has the vacation reply and the forwarding of a home, as a script.
const SettingsFile = "settings.sieve"

// A Writer fills a directory that only its owner can read.
type Writer struct{ root *os.Root }

// Create creates a directory, or takes an empty one. Old homes would give their scripts to the next
// owners of their names.
func Create(path string) (*Writer, error) {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() != "lost+found" }) {
		return nil, fmt.Errorf("%s is not empty: scripts that are left there could forward the mail of a name's next owner", path)
	}
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, err
	}
	return &Writer{root}, nil
}

// Close makes the files durable.
func (w *Writer) Close() error {
	return errors.Join(atomicfile.SyncTree(w.root.Name()), w.root.Close())
}

// homePath returns the home of a name. It returns false if Dovecot can have none.
func homePath(name string) (string, bool) {
	local, domain, hasDomain := strings.Cut(name, "@")
	isPart := func(part string) bool { return part != "" && !isIgnored(part) && !strings.ContainsAny(part, "/*") }
	return filepath.Join(domain, local), isPart(local) && (isPart(domain) || !hasDomain)
}

// Write writes the home of a user, and links to it for the aliases, except catch-alls. It writes as much
// as it can before it returns an error.
func (w *Writer) Write(user string, aliases []string, s Scripts) error {
	home, ok := homePath(user)
	if !ok {
		return errors.New("this name cannot be the name of a directory")
	}
	if err := w.root.MkdirAll(filepath.Join(home, scriptFolder), 0o700); err != nil {
		return err
	}
	var errs []error
	if s.Settings != "" {
		errs = append(errs, w.root.WriteFile(filepath.Join(home, SettingsFile), []byte(s.Settings), 0o600))
	}
	for _, name := range slices.Sorted(maps.Keys(s.Texts)) {
		file := filepath.Join(scriptFolder, name+suffix)
		err := w.root.WriteFile(filepath.Join(home, file), []byte(s.Texts[name]), 0o600)
		if err == nil && name == s.Active {
			err = w.root.Symlink(file, filepath.Join(home, activeLink))
		}
		errs = append(errs, err)
	}
	if _, looksActive := s.Texts[innerLink]; looksActive && s.Active == "" { // a link to nothing comes first
		errs = append(errs, w.root.Symlink("none", filepath.Join(home, activeLink)))
	}
	for _, alias := range aliases {
		if link, ok := homePath(alias); ok {
			errs = append(errs, w.link(link, home))
		}
	}
	return errors.Join(errs...)
}

// link makes a relative link, so that the directory can be moved.
func (w *Writer) link(link, home string) error {
	parent := filepath.Dir(link)
	target, err := filepath.Rel(parent, home)
	if err != nil {
		return err
	}
	if err := w.root.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	return w.root.Symlink(target, link)
}
