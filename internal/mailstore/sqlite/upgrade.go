package sqlite

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/mailbox"
)

// earlierStoreName is the directory with the store as it was before the last upgrade. If the
// blobs are on a disk of their own, their directory has a subdirectory of this name too.
const earlierStoreName = "before-upgrade"

// upgrade converts the store from the schema have to the schema newest. It first copies the store,
// unless it resumes an interrupted conversion: then the copy exists already.
func (s *Store) upgrade(ctx context.Context, have, newest int64, resumed bool, convert func() error) error {
	if s.o.NoUpgrade {
		const text = "the mail in %s has the format of an earlier version (schema %d, this program uses %d). " +
			"Start the server, which converts it, or use the earlier program"
		return refuse(mailbox.Cannot, "open store", fmt.Sprintf(text, s.o.Dir, have, newest))
	}
	log := s.o.Log.With().Str("store", s.o.Dir).Int64("from", have).Int64("to", newest).Logger()
	if !resumed {
		if err := s.replaceEarlier(ctx, log); err != nil {
			return err
		}
	}
	log.Info().Msg("converting the mail store")
	if err := convert(); err != nil {
		return err
	}
	log.Warn().Msg("converted the mail store: earlier versions cannot open it")
	return nil
}

// replaceEarlier deletes the copy from the last upgrade, which must not pass for the copy from this
// one, and makes a new copy. If the store is too large for that, it only warns.
func (s *Store) replaceEarlier(ctx context.Context, log zerolog.Logger) error {
	folder := filepath.Join(s.o.Dir, earlierStoreName)
	removed, err := s.removeEarlier()
	if err != nil {
		return fmt.Errorf("the outdated copy from an earlier upgrade cannot be deleted: %w", err)
	}
	if removed {
		log.Info().Str("folder", folder).Msg("deleted the outdated copy from an earlier upgrade")
	}
	if s.o.UpgradeCopy <= 0 {
		return nil
	}
	size, err := s.keepEarlier(ctx)
	if ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	if err != nil {
		log.Warn().Err(err).
			Msg("the mail store is converted without a copy: to return to the earlier version, restore a backup that it has made")
		return nil
	}
	log.Info().Str("folder", folder).Int64("bytes", size).
		Msg("copied the mail store, so that you can return to the earlier version")
	return nil
}

// earlierFolders returns the directories that may have a part of the copy: the one in the data
// directory, and the one on the disk of the blobs.
func (s *Store) earlierFolders() []string {
	return []string{filepath.Join(s.o.Dir, earlierStoreName), filepath.Join(s.o.Dir, blobsName, earlierStoreName)}
}

// removeEarlier deletes the copy from the last upgrade, and reports whether there was one.
func (s *Store) removeEarlier() (removed bool, err error) {
	// The database goes first, so that a partly deleted copy cannot be used.
	err = os.Remove(filepath.Join(s.o.Dir, earlierStoreName, databaseName))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, err
	}
	removed = err == nil
	for _, folder := range s.earlierFolders() {
		if err := os.RemoveAll(folder); err != nil {
			return removed, err
		}
	}
	return removed, atomicfile.SyncFolder(s.o.Dir)
}

// keepEarlier copies the store to the directory earlierStoreName, and returns the size of the copied
// database. The large bodies are hard links, so they need no space.
func (s *Store) keepEarlier(ctx context.Context) (size int64, err error) {
	from, err := os.Open(s.path)
	if err != nil {
		return 0, err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return 0, err
	}
	size = info.Size()
	if size > s.o.UpgradeCopy {
		return 0, fmt.Errorf("the database has %d bytes, more than store.upgrade_copy allows", size)
	}
	// The copy needs some more space while its numbers are raised.
	if free, _, err := diskSpace(s.o.Dir); err == nil && free < size+size/2 {
		return 0, fmt.Errorf("the database has %d bytes, and the disk only %d free", size, free)
	}
	dir := filepath.Join(s.o.Dir, earlierStoreName)
	partial := dir + ".partial"
	if err := errors.Join(os.RemoveAll(partial), os.Mkdir(partial, 0o700)); err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			_, removeErr := s.removeEarlier()
			err = errors.Join(err, removeErr, os.RemoveAll(partial))
		}
	}()
	if err := keepBlobs(ctx, filepath.Join(s.o.Dir, blobsName), filepath.Join(partial, blobsName)); err != nil {
		return 0, err
	}
	err = atomicfile.Fill(filepath.Join(partial, databaseName), func(to *os.File) error {
		_, err := copyStore(ctx, to, from, size) // the store itself reports a loss
		return err
	})
	if err != nil {
		return 0, err
	}
	if err := os.Rename(partial, dir); err != nil {
		return 0, err
	}
	return size, atomicfile.SyncFolder(s.o.Dir)
}

// keepBlobs makes the blobs of the directory from available as the directory to, by hard links. These
// cannot cross file systems. So if the blobs have a disk of their own, the links are in a subdirectory
// there, and to is a symbolic link to it.
func keepBlobs(ctx context.Context, from, to string) error {
	err := linkBlobs(ctx, from, to)
	if !errors.Is(err, syscall.EXDEV) {
		return err
	}
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	// The symbolic link must stay valid when it is moved, also to the place of the directory from.
	disk, err := filepath.EvalSymlinks(from)
	if err != nil {
		return err
	}
	links, err := filepath.Abs(filepath.Join(disk, earlierStoreName))
	if err != nil {
		return err
	}
	if err := linkBlobs(ctx, disk, links); err != nil {
		return err
	}
	if err := atomicfile.SyncFolder(disk); err != nil {
		return err
	}
	return os.Symlink(links, to)
}

// linkBlobs creates the directory to, with hard links to the blobs in the directory from. It ignores
// everything but the 256 subdirectories of package internal/mailstore/blob/fs, such as lost+found.
func linkBlobs(ctx context.Context, from, to string) error {
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for i := range 256 {
		name := hex.EncodeToString([]byte{byte(i)})
		if err := linkFiles(ctx, filepath.Join(from, name), filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return atomicfile.SyncFolder(to)
}

// linkFiles creates the directory to, with hard links to the files in the directory from. It does
// nothing if there is no directory from.
func linkFiles(ctx context.Context, from, to string) error {
	files, err := os.ReadDir(from)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for _, file := range files {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := os.Link(filepath.Join(from, file.Name()), filepath.Join(to, file.Name())); err != nil {
			return err
		}
	}
	return atomicfile.SyncFolder(to)
}
