package director

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// A decisionFile keeps the decisions. Releases up to 0.7.0 read only this file, and would serve migrated
// users at their old servers. So while there are placements, its path is a directory that contains
// it. Those releases then do not start. For a file with other content, they would advise to delete
// it.
type decisionFile struct {
	path     string
	inFolder bool
}

const (
	nameInFolder = "decisions.json"
	// The path has these suffixes while it changes its form.
	nextSuffix, formerSuffix = ".next", ".former"
)

const folderReadme = `This folder keeps Starling 0.7.0 and earlier releases from starting. They do not read
migrations.jsonl, and would serve migrated users at their old servers. Do not delete the folder.

To roll back, start the later release again, list the users with "imapd upstream migrations", write
their routes into the configuration, and run "imapd upstream move --back --user-list FILE"
(docs/guides/migration.md). The folder then turns into a file.
`

// read returns the decisions in the file, which need not exist.
func (f *decisionFile) read() (list []Decision, err error) {
	if f.path == "" {
		return nil, nil
	}
	info, err := os.Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) && os.Rename(f.path+nextSuffix, f.path) == nil { // a crash in changeForm
		info, err = os.Stat(f.path)
	}
	f.inFolder = err == nil && info.IsDir()
	b, err := os.ReadFile(f.content())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, &list); err != nil {
		return nil, fmt.Errorf("%s is damaged: %w; it has the administrators' decisions about servers and users: "+
			"restore it, or delete it if other nodes can send theirs", f.content(), err)
	}
	return list, nil
}

// content returns the path of the file with the decisions.
func (f *decisionFile) content() string {
	if f.inFolder {
		return filepath.Join(f.path, nameInFolder)
	}
	return f.path
}

// write replaces the decisions.
func (f *decisionFile) write(list []Decision) error {
	if f.path == "" {
		return nil
	}
	b, err := json.MarshalIndent(list, "", "\t")
	if err != nil {
		return err
	}
	return atomicfile.Write(f.content(), b, 0o600)
}

// changeForm turns the file into a directory, or the directory into a file.
func (f *decisionFile) changeForm(list []Decision) error {
	next := decisionFile{path: f.path + nextSuffix, inFolder: !f.inFolder}
	former := f.path + formerSuffix
	if err := errors.Join(os.RemoveAll(next.path), os.RemoveAll(former)); err != nil {
		return err
	}
	if next.inFolder {
		if err := os.Mkdir(next.path, 0o700); err != nil {
			return err
		}
		if err := atomicfile.Write(filepath.Join(next.path, "README"), []byte(folderReadme), 0o600); err != nil {
			return err
		}
	}
	if err := next.write(list); err != nil {
		return err
	}
	if err := os.Rename(f.path, former); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(next.path, f.path); err != nil {
		return err
	}
	f.inFolder = next.inFolder
	return errors.Join(atomicfile.SyncFolder(filepath.Dir(f.path)), os.RemoveAll(former))
}
