// Package scriptdir reads and writes Sieve scripts in the layout of Dovecot.
//
// The home of ann@example.org is DIR/example.org/ann, and that of a name without a domain DIR/ann. A
// home has the scripts as sieve/NAME.sieve, and the link .dovecot.sieve to the active one. Read knows two
// further places of that link. The home of an alias is a link to that of its user.
package scriptdir

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/sieve"
)

const (
	scriptFolder = "sieve"
	suffix       = ".sieve"
	activeLink   = ".dovecot.sieve"
	// plainActive is Dovecot's name for a script that it finds in place of activeLink.
	plainActive = "dovecot.orig"
	// maxHomeSize limits the scripts of one home, in bytes. No store.annotation_size is larger.
	maxHomeSize = 64 << 20
)

// activeLinks are the places of the link to the active script, in the order in which they count. The second is that
// of ISPConfig, and the third that of iRedMail.
var activeLinks = []string{activeLink, ".sieve", filepath.Join(scriptFolder, innerLink+suffix)}

// panelScripts are files of a home that ISPConfig runs before and after the user's own script.
var panelScripts = []string{".ispconfig-before.sieve", ".ispconfig.sieve"}

// findPanelScripts returns the paths of the panelScripts that a home has.
func findPanelScripts(home string) (paths []string) {
	for _, name := range panelScripts {
		path := filepath.Join(home, name)
		if _, err := os.Lstat(path); err == nil {
			paths = append(paths, path)
		}
	}
	return paths
}

// innerLink is the name of the script whose file may be the link.
const innerLink = "dovecot"

// A Dir is an open directory of homes. Users can write there, so no link is followed out of it.
type Dir struct {
	root *os.Root
	path string // absolute, and without links
}

// Open opens a directory. It refuses an empty one, which may be a mount point.
func Open(path string) (*Dir, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	resolved, err := filepath.EvalSymlinks(absolute)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(resolved)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return !isIgnored(e.Name()) }) {
		return nil, fmt.Errorf("%s is empty: is it mounted?", path)
	}
	root, err := os.OpenRoot(resolved)
	if err != nil {
		return nil, err
	}
	return &Dir{root, resolved}, nil
}

// Name returns the last element of the directory's path.
func (d *Dir) Name() string { return filepath.Base(d.path) }

// Close closes the directory.
func (d *Dir) Close() error { return d.root.Close() }

// isIgnored reports whether a name is neither a domain nor a user. Dots hide the scripts of removed users.
func isIgnored(name string) bool { return strings.HasPrefix(name, ".") || name == "lost+found" }

// A Home is the directory of one name.
type Home struct {
	Name   string // such as ann@example.org
	Path   string
	IsLink bool // the home, or the directory of its domain
}

// Homes lists the homes, in the order of their paths.
func (d *Dir) Homes() ([]Home, error) {
	top, err := subdirectories(d.path)
	if err != nil {
		return nil, err
	}
	var homes []Home
	for _, domain := range top {
		if looksLikeHome(domain.Path) {
			homes = append(homes, domain)
			continue
		}
		users, err := subdirectories(domain.Path)
		if err != nil {
			return nil, err
		}
		for _, user := range users {
			homes = append(homes, Home{Name: user.Name + "@" + domain.Name, Path: user.Path, IsLink: user.IsLink || domain.IsLink})
		}
	}
	return homes, nil
}

// subdirectories lists the directories in a directory, and the links to directories.
func subdirectories(dir string) ([]Home, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var list []Home
	for _, entry := range entries {
		if isIgnored(entry.Name()) {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) { // a link to a removed user
			continue
		}
		if err != nil {
			return nil, err
		}
		if info.IsDir() {
			list = append(list, Home{Name: entry.Name(), Path: path, IsLink: entry.Type() == fs.ModeSymlink})
		}
	}
	return list, nil
}

// looksLikeHome tells a home from the directory of a domain, which may have a user named "sieve".
func looksLikeHome(dir string) bool {
	if findLink(dir) != "" || len(findPanelScripts(dir)) > 0 {
		return true
	}
	entries, _ := os.ReadDir(filepath.Join(dir, scriptFolder)) // a domain has none
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return strings.HasSuffix(e.Name(), suffix) && !slices.Contains(activeLinks, e.Name())
	})
}

// findLink returns the path of the first of the activeLinks that a home has, or "".
func findLink(home string) string {
	for _, name := range activeLinks {
		path := filepath.Join(home, name)
		info, err := os.Lstat(path)
		if err == nil && !info.IsDir() || errors.Is(err, fs.ErrPermission) { // reading it reports that
			return path
		}
	}
	return ""
}

// Scripts are the content of a home.
type Scripts struct {
	Texts  map[string]string // by name
	Active string            // "" or one of the names
	// Skipped has the paths of scripts that are no regular files, and so are missing from Texts.
	Skipped []string
	// OfPanel has the paths of scripts that run beside the active one. They are missing from Texts too.
	OfPanel []string
	// Settings is the text of SettingsFile, or "". Read does not set it.
	Settings string
}

// Digest identifies the texts, their names, and the active script.
func (s Scripts) Digest() string {
	hash := sha256.New()
	fmt.Fprintf(hash, "%q", s.Active)
	for _, name := range slices.Sorted(maps.Keys(s.Texts)) {
		fmt.Fprintf(hash, "%q%q", name, s.Texts[name])
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// Read returns the scripts of a home. It fails if Dovecot would run a script that it cannot return.
func (d *Dir) Read(home Home) (Scripts, error) {
	s := Scripts{Texts: make(map[string]string)}
	folder := filepath.Join(home.Path, scriptFolder)
	entries, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Scripts{}, err
	}
	s.OfPanel = findPanelScripts(home.Path)
	link := findLink(home.Path)
	size := 0
	for _, entry := range entries {
		name, isScript := strings.CutSuffix(entry.Name(), suffix)
		if !isScript || name == "" {
			continue
		}
		path := filepath.Join(folder, entry.Name())
		if !entry.Type().IsRegular() {
			if path != link {
				s.Skipped = append(s.Skipped, path)
			}
			continue
		}
		s.Texts[name], err = d.readScript(path)
		if err != nil {
			return Scripts{}, err
		}
		size += len(s.Texts[name])
		if size > maxHomeSize {
			return Scripts{}, fmt.Errorf("the scripts in %s take more space than store.annotation_size allows", folder)
		}
	}
	if link == "" {
		return s, nil
	}
	err = d.findActive(home, link, &s)
	return s, err
}

// findActive sets s.Active.
func (d *Dir) findActive(home Home, link string, s *Scripts) error {
	target, err := os.Stat(link)
	if errors.Is(err, fs.ErrNotExist) {
		return checkDangling(link, *s)
	}
	if err != nil {
		return err
	}
	isInFolder := filepath.Dir(link) == filepath.Join(home.Path, scriptFolder) // a file there is read already
	if info, err := os.Lstat(link); err == nil && info.Mode().IsRegular() && !isInFolder {
		return d.addPlainActive(link, s)
	}
	resolved, err := filepath.EvalSymlinks(link)
	if err != nil {
		return err
	}
	name := strings.TrimSuffix(filepath.Base(resolved), suffix)
	_, isRead := s.Texts[name]
	own, err := os.Stat(filepath.Join(home.Path, scriptFolder, name+suffix))
	if !isRead || err != nil || !os.SameFile(own, target) {
		return fmt.Errorf("%s leads to %s, which is not one of the user's scripts: replace the link by a copy", link, resolved)
	}
	s.Active = name
	return nil
}

// checkDangling returns an error if a link to nothing names one of the scripts: the home was copied from elsewhere.
// Otherwise Dovecot has ignored it too.
func checkDangling(link string, s Scripts) error {
	target, err := os.Readlink(link)
	name := strings.TrimSuffix(filepath.Base(target), suffix)
	if _, isRead := s.Texts[name]; err != nil || !isRead {
		return nil
	}
	return fmt.Errorf("%s leads to %s, which does not exist: let it lead to %s", link, target, filepath.Join(scriptFolder, name+suffix))
}

// addPlainActive adds an active script that is a file of its own, as administrators write it by hand.
func (d *Dir) addPlainActive(path string, s *Scripts) error {
	text, err := d.readScript(path)
	if err != nil {
		return err
	}
	s.Active = plainActive
	for n := 2; ; n++ {
		if _, taken := s.Texts[s.Active]; !taken {
			break
		}
		s.Active = fmt.Sprintf("%s%d", plainActive, n)
	}
	s.Texts[s.Active] = text
	return nil
}

// readScript reads a file whose path may have links, as long as they stay in the directory.
func (d *Dir) readScript(path string) (string, error) {
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return "", err
	}
	relative, inside := strings.CutPrefix(resolved, d.path+string(filepath.Separator))
	if !inside {
		return "", fmt.Errorf("%s leads out of the directory, to %s: replace the link by a copy", path, resolved)
	}
	file, err := d.root.Open(relative)
	if err != nil {
		return "", err
	}
	defer file.Close()
	text, err := ReadScript(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// ReadScript reads a script as editors save it.
func ReadScript(r io.Reader) (string, error) {
	const maxFile = 2*sieve.MaxScriptSize + 2 // in UTF-16
	data, err := io.ReadAll(io.LimitReader(r, maxFile+1))
	if err != nil {
		return "", err
	}
	text := textfile.Repair(data)
	if len(data) > maxFile || len(text) > sieve.MaxScriptSize {
		return "", fmt.Errorf("a script must not be larger than %d KiB", sieve.MaxScriptSize>>10)
	}
	return text, nil
}
