package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// writeConfig writes the configuration file. If there is another one already, the administrator
// must agree, and the old file gets a new name.
func (s *setup) writeConfig(conf []byte, agreed bool) error {
	old, err := os.ReadFile(s.ConfigFile)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := os.MkdirAll(filepath.Dir(s.ConfigFile), 0o755); err != nil {
			return err
		}
		if err := writeNew(s.ConfigFile, conf); err != nil {
			return err
		}
		// The file has no secrets, and the user of the service must be able to read it.
		if err := os.Chmod(s.ConfigFile, 0o644); err != nil {
			return err
		}
	case err != nil:
		return err
	case bytes.Equal(old, conf):
		return s.reportf("%s stays as it is", s.ConfigFile)
	default:
		if !bytes.Equal(old, s.env.InstalledConfig) { // somebody has changed it since the installation
			if err := s.keepFile(s.ConfigFile, old, agreed); err != nil {
				return err
			}
		}
		// The file keeps its owner and mode, so that the service can still read it.
		if err := os.WriteFile(s.ConfigFile, conf, 0o644); err != nil {
			return err
		}
	}
	if err := atomicfile.SyncTree(s.ConfigFile); err != nil {
		return err
	}
	return s.reportf("The configuration is %s", s.ConfigFile)
}

// keepFile copies the old content of a configuration file to a new file, if the administrator
// agrees to replace it.
func (s *setup) keepFile(path string, old []byte, agreed bool) error {
	if !agreed {
		if s.env.Confirm == nil {
			return fmt.Errorf("%s exists and differs, so nothing was changed; --yes replaces it", path)
		}
		if err := s.env.Confirm(path + " exists. Replace it?"); err != nil {
			return err
		}
	}
	kept := path + "." + time.Now().UTC().Format("20060102T150405.000")
	if err := writeNew(kept, old); err != nil {
		return err
	}
	return s.reportf("The old file is now %s", kept)
}

// writeNew creates a file that only its owner may read, and that survives a loss of power. It fails if the file exists.
func writeNew(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close(), atomicfile.SyncParents(path))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
