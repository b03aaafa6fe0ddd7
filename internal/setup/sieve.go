package setup

import (
	_ "embed"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// setupSpam is the script that runs after those of the users.
//
//go:embed templates/setupspam.sieve
var setupSpam []byte

// SiteRules returns the path that a new configuration has in sieve.after.
func (s *setup) SiteRules() string { return filepath.Join(filepath.Dir(s.File), "after.sieve") }

// writeSiteRules writes the spam rule if the configuration names its file. An existing file stays,
// because the administrator may have changed it.
func (s *setup) writeSiteRules() error {
	c, err := s.env.LoadConfig()
	if err != nil {
		return err
	}
	file := s.SiteRules()
	if c.Sieve.After != file {
		return nil
	}
	err = writeNew(file, setupSpam)
	if errors.Is(err, fs.ErrExist) {
		return s.reportf("%s stays as it is", file)
	}
	if err != nil {
		return err
	}
	// The user of the service must be able to read it.
	if err := os.Chmod(file, 0o644); err != nil {
		return err
	}
	return s.reportf("The rule that files spam into Junk is in %s", file)
}
