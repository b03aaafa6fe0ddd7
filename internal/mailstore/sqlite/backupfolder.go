package sqlite

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/starling-mail/starling/internal/base/atomicfile"
	"github.com/starling-mail/starling/internal/base/filelock"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/fs"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// Names in a directory with backups. Its database and its bodies have the same names as in a data
// directory.
const (
	indexName   = "backups.json"
	earlierName = "earlier" // directory with a changesFile for each backup except the newest one
)

// backupID is the application ID of a database that is a backup ("StBk"). Its user_version is the
// number of the newest backup.
const backupID = 0x5374426b

// Backups is a directory with backups of one store. The database in this directory is the newest
// backup. For each earlier backup, a file has the pages that the next backup has replaced. So the
// database of an earlier backup results from undoing these changes one by one.
//
// The directory may also be a whole store that no server uses: a copy of a data directory, such as a
// snapshot, or a backup of the first released version. Then it is the only backup in the directory, has
// no checksums, and BackUp refuses to add another one.
type Backups struct {
	dir   string
	lock  *filelock.File // nil on a disk that cannot be written
	db    *sqlite3.Conn  // nil if the directory is a whole store
	file  *os.File       // the database, to read its pages faster
	list  []backupEntry  // in the order of their numbers
	cache int            // see pageCopier; fewer in tests

	lacksIndex   bool // see listNewest
	lacksEarlier bool // a file that an earlier backup needs is missing or damaged
}

// A backupEntry describes a backup in the file indexName.
type backupEntry struct {
	Number  int64     `json:"number"`
	Time    time.Time `json:"time"`
	Size    int64     `json:"size"`                     // bytes of the database
	Hash    string    `json:"sha256"`                   // of the database, see pageHash
	Changes string    `json:"changes_sha256,omitempty"` // of the changesFile; the newest backup has none
	// Routes is the SHA-256 of the archive with the routes, if there is one. Only the newest backup keeps it.
	Routes string `json:"routes_sha256,omitempty"`
	// Damaged means that the database had another hash when the next backup replaced its pages.
	Damaged bool `json:"damaged,omitempty"`
	// FaultyBlobs were missing or damaged in the store. The next backup copies them again, because
	// they may have been repaired.
	FaultyBlobs []string `json:"faulty_blobs,omitempty"`
}

const opOpenBackups = "open backups"

// OpenBackups opens a directory with backups that BackUp has made. The error is of kind NonExistent if
// there are none, and InUse while another process uses the directory.
func OpenBackups(dir string) (*Backups, error) {
	f := &Backups{dir: dir, cache: syncEvery}
	if err := f.openForReading(); err != nil {
		return nil, failure(opOpenBackups, errors.Join(explainAccess(dir, err), f.Close()))
	}
	return f, nil
}

// createBackups opens a directory in order to add a backup, and creates it if needed.
func createBackups(dir string) (*Backups, error) {
	f := &Backups{dir: dir, cache: syncEvery}
	if err := f.openForWriting(); err != nil {
		return nil, errors.Join(explainAccess(dir, err), f.Close())
	}
	return f, nil
}

func (f *Backups) openForReading() error {
	if _, err := os.Stat(f.databasePath()); errors.Is(err, os.ErrNotExist) {
		return refuse(mailbox.NonExistent, opOpenBackups, f.dir+" has no backup")
	}
	// A disk that cannot be written needs no lock. On a full one, nobody else can have created it.
	if err := f.lockFolder(); err != nil && !errors.Is(err, syscall.EROFS) && !diskFull(err) {
		return err
	}
	application, err := f.openFile()
	if err != nil {
		return err
	}
	if application == applicationID {
		return f.listWhole()
	}
	if application != backupID {
		const text = " has no backup, but the database of another program, or one whose first page is damaged"
		return refuse(mailbox.NonExistent, opOpenBackups, f.dir+text)
	}
	err = f.openDatabase()
	if errors.Is(err, errIndex) {
		err = f.listNewest()
	}
	if err != nil {
		return err
	}
	if len(f.list) == 0 {
		return refuse(mailbox.NonExistent, opOpenBackups, f.dir+" has no complete backup")
	}
	return nil
}

func (f *Backups) openForWriting() error {
	if err := os.MkdirAll(f.dir, 0o700); err != nil {
		return err
	}
	if err := atomicfile.SyncParents(f.dir); err != nil {
		return err
	}
	if err := f.lockFolder(); err != nil {
		return err
	}
	if err := makePrivate(f.databasePath()); err != nil {
		return err
	}
	application, err := f.openFile()
	if err != nil {
		return err
	}
	if application != backupID {
		return refuse(mailbox.AlreadyExists, opOpenBackups,
			f.dir+" has a whole store, or another database, to which no backup can be added: choose another directory")
	}
	if err := f.openDatabase(); err != nil {
		return err
	}
	f.lacksEarlier = f.hasLostDatabase()
	return nil
}

// hasLostDatabase reports whether the database is empty, although the index lists backups. Backup 1
// alone proves nothing, because it may have been interrupted.
func (f *Backups) hasLostDatabase() bool {
	if len(f.list) > 0 {
		return false
	}
	list, err := readEntries(filepath.Join(f.dir, indexName))
	return err == nil && len(list) > 0 && list[len(list)-1].Number > 1
}

func (f *Backups) databasePath() string { return filepath.Join(f.dir, databaseName) }

func (f *Backups) lockFolder() (err error) {
	f.lock, err = lock(f.dir)
	if mailbox.KindOf(err) == mailbox.InUse {
		return refuse(mailbox.InUse, opOpenBackups, "another process uses "+f.dir)
	}
	return err
}

// openFile opens the file of the database, and returns its application ID.
func (f *Backups) openFile() (application int64, err error) {
	f.file, err = os.Open(f.databasePath())
	if err != nil {
		return 0, err
	}
	application = applicationOf(f.file)
	if application != backupID && exists(filepath.Join(f.dir, indexName)) {
		return 0, f.damaged(nil) // only a directory with backups has an index
	}
	return application, nil
}

// openDatabase connects to the database of a directory with backups, and lists them.
func (f *Backups) openDatabase() (err error) {
	f.db, err = sqlite3.Open(f.databasePath(), vfsUnlocked) // f.lock protects the file
	if err != nil {
		return err
	}
	// This statement also undoes the changes of an interrupted backup.
	newest, err := integer(f.db, `PRAGMA user_version`)
	if mailbox.KindOf(failure(opOpenBackups, err)) == mailbox.Corrupt {
		return f.damaged(err)
	}
	if err != nil {
		return err
	}
	f.list, err = readIndex(filepath.Join(f.dir, indexName), newest)
	if err != nil && !errors.Is(err, os.ErrPermission) {
		text := filepath.Join(f.dir, indexName) + " is damaged or missing, so no backup can be added, and only " +
			"the newest one can be restored; look for faults of the disk, and begin a new directory"
		return &mailbox.Error{Kind: mailbox.Corrupt, Op: opOpenBackups, Text: text, Err: fmt.Errorf("%w: %w", errIndex, err)}
	}
	return err
}

// damaged returns the error for a directory whose database, which all backups need, cannot be read.
func (f *Backups) damaged(cause error) error {
	text := f.databasePath() + " is damaged, so no backup in this directory can be restored; " +
		"look for faults of the disk, and begin a new directory"
	return &mailbox.Error{Kind: mailbox.Corrupt, Op: opOpenBackups, Text: text, Err: cause}
}

// explainAccess names the user without access to the directory, if this is the cause of err. Often root
// has created the directory and gives the command, but the server runs as another user.
func explainAccess(dir string, err error) error {
	if !errors.Is(err, os.ErrPermission) {
		return err
	}
	name := strconv.Itoa(os.Geteuid())
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	text := fmt.Sprintf("the user %s has no access to %s; check that its disk is mounted, and make this user the owner of the directory and its files", name, dir)
	return &mailbox.Error{Kind: mailbox.NoPerm, Op: opOpenBackups, Text: text, Err: err}
}

// applicationOf returns the application ID of a database file, or 0 if the file has none or is no
// database. A file whose first page is empty counts as a backup: the first backup writes that page
// last.
func applicationOf(file io.ReaderAt) int64 {
	head := make([]byte, applicationField+4)
	_, err := file.ReadAt(head, 0)
	if head[0] == 0 && (err == nil || err == io.EOF) {
		return backupID
	}
	if err != nil || !bytes.HasPrefix(head, []byte("SQLite format 3\x00")) {
		return 0
	}
	return int64(binary.BigEndian.Uint32(head[applicationField:]))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// listWhole lists the one backup of a directory that is a whole store.
func (f *Backups) listWhole() error {
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	changed := info.ModTime()
	if log, err := os.Stat(f.databasePath() + "-wal"); err == nil && log.ModTime().After(changed) {
		changed = log.ModTime()
	}
	f.list = []backupEntry{{Time: changed.UTC().Truncate(time.Second), Size: info.Size()}}
	return nil
}

// readEntries reads all entries of an index.
func readEntries(path string) (list []backupEntry, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(b, &list)
	return list, err
}

// readIndex reads the entries up to the newest backup, which has the given number. A later entry is
// left by an interrupted backup.
func readIndex(path string, newest int64) (list []backupEntry, err error) {
	if newest == 0 {
		return nil, nil
	}
	list, err = readEntries(path)
	if err != nil {
		return nil, err
	}
	for i, e := range list {
		if e.Number == newest && e.Size > 0 {
			// Only an interrupted backup can have set these fields of the newest entry.
			list[i].Changes, list[i].Damaged = "", false
			return list[:i+1], nil
		}
		if i+1 < len(list) && e.Number+1 != list[i+1].Number {
			break // each backup is restored from the next one, so none may be missing
		}
	}
	return nil, fmt.Errorf("it does not describe backup %d", newest)
}

// Close releases the directory.
func (f *Backups) Close() error {
	var errs []error
	if f.db != nil {
		errs = append(errs, f.db.Close())
	}
	if f.file != nil {
		errs = append(errs, f.file.Close())
	}
	if f.lock != nil {
		errs = append(errs, f.lock.Close())
	}
	return errors.Join(errs...)
}

// newest returns the newest backup, or a zero entry if there is none.
func (f *Backups) newest() backupEntry {
	if len(f.list) == 0 {
		return backupEntry{}
	}
	return f.list[len(f.list)-1]
}

// earlier returns all backups except the newest one. Each of them has a changesFile.
func (f *Backups) earlier() []backupEntry { return f.list[:len(f.list)-1] }

// bodies opens the store of the bodies in the directory.
func (f *Backups) bodies() (blob.Store, error) {
	files, err := fs.OS(filepath.Join(f.dir, blobsName))
	if err != nil {
		return nil, err
	}
	return fs.Open(gradualFiles{files})
}

// gradualFiles syncs files while they are written, see syncEvery.
type gradualFiles struct{ fs.Files }

func (f gradualFiles) Create(name string) (fs.File, error) {
	file, err := f.Files.Create(name)
	return &gradualFile{File: file}, err
}

type gradualFile struct {
	fs.File
	unsynced int
}

func (f *gradualFile) Write(b []byte) (int, error) {
	f.unsynced += len(b)
	if f.unsynced > syncEvery {
		f.unsynced = 0
		if err := f.File.Sync(); err != nil {
			return 0, err
		}
	}
	return f.File.Write(b)
}

func (f *Backups) changesPath(number int64) string {
	return filepath.Join(f.dir, earlierName, strconv.FormatInt(number, 10)+".zst")
}

// commit completes the new backup. The last step is the commit of the database, whose user_version
// says which entries of the index are valid.
func (f *Backups) commit(e backupEntry, changes *changesFile) error {
	list := append([]backupEntry(nil), f.list...)
	if changes != nil {
		sum, err := changes.finish()
		if err != nil {
			return err
		}
		previous := &list[len(list)-1]
		previous.Changes = sum
		previous.Damaged = changes.damaged
	}
	list = append(list, e)
	if err := f.writeIndex(list); err != nil {
		return err
	}
	if err := f.db.Exec(`COMMIT`); err != nil {
		return err
	}
	f.list = list
	return atomicfile.SyncFolder(f.dir)
}

func (f *Backups) writeIndex(list []backupEntry) error {
	return writeJSON(filepath.Join(f.dir, indexName), list)
}

// writeJSON replaces a file atomically and durably.
func writeJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Fill(path, func(file *os.File) error {
		_, err := file.Write(append(b, '\n'))
		return err
	})
}
