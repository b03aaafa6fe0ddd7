// Package sievescripts moves the users' Sieve scripts in Dovecot's directory. Dovecot finds them by
// the user's name, so they must follow the account when a name changes its owner.
//
// An origin identifies an account, also after a restore from a backup: see admin.Origin. It is empty
// if the account is unknown.
package sievescripts

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/base/atomicfile"
)

const (
	// removedScripts is a directory beside those of the domains. It has the scripts of removed users
	// as NAME/TIME_ORIGIN, or NAME/TIME without an origin.
	removedScripts = ".removed"
	// scriptsTime is the format of TIME. It sorts in the order of time.
	scriptsTime = "20060102T150405.000000000Z"
	// aliasesFile lists the aliases that had links to the scripts of a removed user.
	aliasesFile = ".linked-aliases"
)

// A Dir is the directory in which Dovecot keeps the scripts.
type Dir struct {
	Root  string
	Names *auth.Normalizer
}

// paths returns the script directory of a name, and the directory for those of its removed users.
// Both are empty if Dovecot cannot have scripts for this name.
func (s *Dir) paths(name string) (home, removed string) {
	name, err := s.Names.Normalize(name)
	local, domain, _ := strings.Cut(name, "@")
	isPart := func(part string) bool { return part != "" && part[0] != '.' && !strings.Contains(part, "/") }
	if err != nil || !isPart(local) || !isPart(domain) {
		return "", ""
	}
	return filepath.Join(s.Root, domain, local), filepath.Join(s.Root, removedScripts, name)
}

// Has reports whether this process can see scripts or a link under a name.
func (s *Dir) Has(name string) bool {
	home, _ := s.paths(name)
	found, _ := hasEntry(home)
	return found
}

// LinksTo reports whether an alias has a link to the scripts of a user.
func (s *Dir) LinksTo(alias, user string) bool {
	link, _ := s.paths(alias)
	home, _ := s.paths(user)
	return slices.Contains(s.linksTo(home), link)
}

// Remove sets the scripts of a removed user aside, and deletes the links of the user's aliases. If the
// name was an alias, it deletes its link.
func (s *Dir) Remove(name, origin string) error {
	home, removed := s.paths(name)
	if found, err := hasEntry(home); !found {
		return err
	}
	var aliases []string
	for _, link := range s.linksTo(home) {
		aliases = append(aliases, filepath.Base(link)+"@"+filepath.Base(filepath.Dir(link)))
		if err := removeLink(link); err != nil {
			return err
		}
	}
	aside := filepath.Join(removed, time.Now().UTC().Format(scriptsTime))
	if origin != "" {
		aside += "_" + origin
	}
	if err := moveScripts(home, aside); err != nil || len(aliases) == 0 {
		return err
	}
	return atomicfile.Write(filepath.Join(aside, aliasesFile), []byte(strings.Join(aliases, "\n")), 0o600)
}

// RemoveEach calls Remove for each name of a map from names to origins.
func (s *Dir) RemoveEach(origins map[string]string) error {
	aliases := maps.Clone(origins)
	for name, origin := range origins { // users come first, so that their aliases are recorded
		if home, _ := s.paths(name); isLink(home) {
			continue
		}
		delete(aliases, name)
		if err := s.Remove(name, origin); err != nil {
			return err
		}
	}
	for name := range aliases {
		if err := s.Remove(name, ""); err != nil {
			return err
		}
	}
	return nil
}

// Erase deletes the scripts of all removed users with a name.
func (s *Dir) Erase(name string) error {
	_, removed := s.paths(name)
	return os.RemoveAll(removed)
}

// A Restored describes a user who was just restored.
type Restored struct {
	Origin  string
	Former  string    // the name at the time of the removal or the backup
	Removed time.Time // zero for a user from a backup
	Name    string
	Aliases []string
}

// Restore gives a user the scripts that Remove has set aside, with the links of the aliases that the user
// still has. It reports whether the user has scripts afterwards.
func (s *Dir) Restore(u Restored) (found bool, err error) {
	home, _ := s.paths(u.Name)
	if _, err := hasEntry(home); err != nil || home == "" {
		return false, err
	}
	aside := s.findRemoved(u)
	if aside == "" {
		return hasEntry(home) // earlier versions leave them in place
	}
	if err := s.Remove(u.Name, ""); err != nil {
		return false, err
	}
	if err := moveScripts(aside, home); err != nil {
		return false, err
	}
	linked, _ := os.ReadFile(filepath.Join(home, aliasesFile)) // most users have none
	for alias := range strings.FieldsSeq(string(linked)) {
		link, _ := s.paths(alias)
		if link == "" || !slices.Contains(u.Aliases, alias) {
			continue
		}
		if err := errors.Join(s.Remove(alias, ""), replaceLink(link, home)); err != nil {
			return true, err
		}
	}
	return true, os.RemoveAll(filepath.Join(home, aliasesFile))
}

// findRemoved returns the directory with the scripts of a restored user, or "". A matching name is not
// enough: the scripts may forward mail to another owner of that name.
func (s *Dir) findRemoved(u Restored) string {
	_, removed := s.paths(u.Former)
	if u.Origin != "" {
		all, _ := fs.Glob(os.DirFS(s.Root), removedScripts+"/*/*_"+u.Origin) // the user may have been renamed
		found := ""
		for _, name := range all {
			path := filepath.Join(s.Root, name)
			if filepath.Dir(path) == removed || filepath.Dir(found) != removed {
				found = path
			}
		}
		if found != "" {
			return found
		}
	}
	entries, _ := os.ReadDir(removed) // most users have no scripts
	if len(entries) == 0 || u.Removed.IsZero() {
		return ""
	}
	last := entries[len(entries)-1].Name()
	if strings.Contains(last, "_") && u.Origin != "" || last < u.Removed.UTC().Format(scriptsTime) {
		return ""
	}
	return filepath.Join(removed, last)
}

// RemovedOf returns the directory in which the scripts of removed users with a name are set aside.
func (s *Dir) RemovedOf(name string) string {
	_, removed := s.paths(name)
	return removed
}

// Rename moves the scripts of a user or the link of an alias. With keep, the old name is an alias.
func (s *Dir) Rename(from, to string, keep bool) error {
	old, _ := s.paths(from)
	home, _ := s.paths(to)
	if home == "" || home == old {
		return nil
	}
	links := slices.DeleteFunc(s.linksTo(old), func(link string) bool { return link == home })
	target, _ := filepath.EvalSymlinks(old) // empty if there are no scripts
	isAlias := isLink(old)
	if err := s.Remove(to, ""); err != nil { // left by an earlier user, or the link of an alias
		return err
	}
	if target == "" {
		return nil
	}
	if isAlias {
		if err := replaceLink(home, target); err != nil || keep {
			return err
		}
		return removeLink(old)
	}
	if err := moveScripts(old, home); err != nil {
		return err
	}
	if keep {
		links = append(links, old)
	}
	for _, link := range links {
		if err := replaceLink(link, home); err != nil {
			return err
		}
	}
	return nil
}

// KeepLinks deletes the links to a user's scripts, except those of the given aliases.
func (s *Dir) KeepLinks(name string, aliases []string) error {
	home, _ := s.paths(name)
	for _, link := range s.linksTo(home) {
		kept := slices.ContainsFunc(aliases, func(alias string) bool {
			path, _ := s.paths(alias)
			return path == link
		})
		if kept {
			continue
		}
		if err := removeLink(link); err != nil {
			return err
		}
	}
	return nil
}

// KeepImportedLinks calls KeepLinks for the users whose aliases an import has replaced.
func (s *Dir) KeepImportedLinks(listings []auth.Listing) error {
	for _, l := range listings {
		if l.Action != auth.Updated || len(l.Names) < 2 { // a line without aliases leaves them
			continue
		}
		if err := s.KeepLinks(l.Names[0], l.Names[1:]); err != nil {
			return err
		}
	}
	return nil
}

// linksTo returns the symbolic links that give aliases the scripts in the directory home.
func (s *Dir) linksTo(home string) (links []string) {
	target, err := os.Lstat(home)
	if err != nil {
		return nil
	}
	all, _ := fs.Glob(os.DirFS(s.Root), "[^.]*/*") // the pattern is valid
	for _, name := range all {
		path := filepath.Join(s.Root, name)
		if !isLink(path) {
			continue
		}
		if info, err := os.Stat(path); err == nil && os.SameFile(info, target) {
			links = append(links, path)
		}
	}
	return links
}

func hasEntry(path string) (bool, error) {
	_, err := os.Lstat(path)
	isImpossible := errors.Is(err, syscall.ENAMETOOLONG) || errors.Is(err, syscall.ENOTDIR)
	if isImpossible || errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

func isLink(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode()&fs.ModeSymlink != 0
}

func replaceLink(link, target string) error {
	if err := makeParent(link); err != nil {
		return err
	}
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Symlink(target, link); err != nil {
		return err
	}
	return atomicfile.SyncParents(link)
}

// moveScripts moves a script directory. The link of an alias has no scripts, and is deleted.
func moveScripts(from, to string) error {
	if isLink(from) {
		return removeLink(from)
	}
	if err := makeParent(to); err != nil {
		return err
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return errors.Join(atomicfile.SyncParents(to), atomicfile.SyncParents(from))
}

// removeLink deletes a link for good: after a loss of power, the next user of the name would inherit it.
func removeLink(link string) error {
	if err := os.Remove(link); err != nil {
		return err
	}
	return atomicfile.SyncParents(link)
}

// makeParent creates the directory of a domain. Commands cannot give it to Dovecot's user, so it is
// open to all; the directory above it admits only that user.
func makeParent(path string) error {
	parent := filepath.Dir(path)
	if found, _ := hasEntry(parent); found {
		return nil
	}
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	return os.Chmod(parent, 0o777)
}
