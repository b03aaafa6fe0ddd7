package setup

import (
	_ "embed"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/node"
)

// setupSpam is the filter that runs before those of the users.
//
//go:embed templates/setupspam.sieve
var setupSpam []byte

const (
	// DovecotMark begins the configurations of Dovecot that earlier releases have written.
	DovecotMark = `# Created by "imapd setup --sieve"`
	// ScriptsLink is a symbolic link in the data directory to the directory of Dovecot's Sieve scripts.
	ScriptsLink = node.ScriptsLink
)

// Before returns the path of the site's rules.
func (s *setup) Before() string { return filepath.Join(filepath.Dir(s.File), "before.sieve") }

// addFilters writes the site's rules, unless their file exists: the administrator may have changed it.
func (s *setup) addFilters() error {
	if _, err := os.Stat(s.Before()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.WriteFile(s.Before(), setupSpam, 0o644)
}
