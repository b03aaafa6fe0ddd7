package sqlite

import (
	"archive/zip"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/atomicfile"
)

// routeNames are the files in a data directory that say where the mail of moved and migrated users
// is. The first one may be a directory. Then it requires the second one, so it is read first.
var routeNames = []string{"servers.json", "migrations.jsonl"}

// A directory with backups has an archive of these files only for the newest backup. Restoring an
// earlier one moves no mail back between backends, so earlier routes would hide mail.
const routesPrefix = "routes-"

// ErrLostRoutes is wrapped by the error of Backups.Restore if it has restored all but the routes.
var ErrLostRoutes = errors.New("the records of moved and migrated users are not restored")

func (f *Backups) routesPath(number int64) string {
	return filepath.Join(f.dir, fmt.Sprintf("%s%d.zip", routesPrefix, number))
}

// listRoutes returns the paths of the files with routes in a data directory or an archive.
func listRoutes(dir fs.FS) (paths []string, err error) {
	for _, name := range routeNames {
		if _, err := fs.Stat(dir, name); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		err := fs.WalkDir(dir, name, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && !entry.IsDir() && !atomicfile.IsPartial(path) {
				paths = append(paths, path)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return paths, nil
}

// copyRoutes archives the routes of the store's data directory for the new backup. It precedes the
// snapshot of the database, so that no route leads to mail that the snapshot lacks.
func (b *backupRun) copyRoutes() error {
	dir := os.DirFS(b.s.o.Dir)
	paths, err := listRoutes(dir)
	if err != nil || len(paths) == 0 {
		return err
	}
	hash := sha256.New()
	err = atomicfile.Fill(b.routesPath(b.newest().Number+1), func(file *os.File) error {
		archive := zip.NewWriter(io.MultiWriter(file, hash))
		for _, path := range paths {
			if err := addToArchive(archive, dir, path); err != nil {
				return err
			}
		}
		return archive.Close()
	})
	b.new.Routes = hex.EncodeToString(hash.Sum(nil))
	return err
}

func addToArchive(archive *zip.Writer, dir fs.FS, path string) error {
	from, err := dir.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	to, err := archive.CreateHeader(&zip.FileHeader{Name: path, Method: zip.Deflate, Modified: info.ModTime()})
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return err
}

// pruneRoutes deletes the archives of earlier and of interrupted backups.
func (f *Backups) pruneRoutes() error {
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(f.dir, e.Name())
		needed := f.newest().Routes != "" && path == f.routesPath(f.newest().Number)
		if needed || !strings.HasPrefix(e.Name(), routesPrefix) || !strings.Contains(e.Name(), ".zip") {
			continue
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

// openRoutes opens and verifies the archive of the newest backup. It returns nil if there is none.
func (f *Backups) openRoutes() (*zip.ReadCloser, error) {
	if f.lacksIndex { // only the checksums within the archive are left
		number, err := integer(f.db, `PRAGMA user_version`)
		if err != nil || !exists(f.routesPath(number)) {
			return nil, err
		}
		return zip.OpenReader(f.routesPath(number))
	}
	newest := f.newest()
	if newest.Routes == "" {
		return nil, nil
	}
	file, err := os.Open(f.routesPath(newest.Number))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	hash := sha256.New()
	if _, err := io.Copy(hash, file); err != nil {
		return nil, err
	}
	if hex.EncodeToString(hash.Sum(nil)) != newest.Routes {
		return nil, errors.New(file.Name() + " is damaged")
	}
	return zip.OpenReader(file.Name())
}

// verifyRoutes reports a missing or damaged archive.
func (f *Backups) verifyRoutes(report func(fault string)) {
	archive, err := f.openRoutes()
	if err != nil {
		report(fmt.Sprintf("the records of moved and migrated users cannot be restored until the next backup: %v", err))
	}
	if archive != nil {
		archive.Close()
	}
}

// restoreRoutes writes the newest routes into a data directory.
func (f *Backups) restoreRoutes(dir string) error {
	from := os.DirFS(f.dir) // of a whole store
	if f.db != nil {
		archive, err := f.openRoutes()
		if archive == nil {
			return err
		}
		defer archive.Close()
		from = archive
	}
	paths, err := listRoutes(from)
	if err != nil {
		return err
	}
	for _, path := range slices.Backward(paths) {
		if err := restoreFile(from, path, filepath.Join(dir, path)); err != nil {
			return err
		}
	}
	return nil
}

// restoreFile keeps the time of the file, so that an administrator can tell which of two copies is newer.
func restoreFile(dir fs.FS, path, target string) error {
	from, err := dir.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o700); err != nil {
		return err
	}
	return atomicfile.Fill(target, func(to *os.File) error {
		if _, err := io.Copy(to, from); err != nil {
			return err
		}
		return os.Chtimes(to.Name(), info.ModTime(), info.ModTime())
	})
}
