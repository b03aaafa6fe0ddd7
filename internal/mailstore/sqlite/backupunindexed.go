package sqlite

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// The newest backup in a directory needs only the database and the bodies. So it can be restored if the
// index is lost. The checks of SQLite and the hashes of the messages then replace its checksum.

// errIndex means that the index of a directory is damaged or missing.
var errIndex = errors.New("cannot read the list of backups")

// UnverifiedBackup returns a sentence about the checks that a restore from dir cannot make, or "" if
// there are none. It changes nothing, and another process may use the directory.
func UnverifiedBackup(dir string) string {
	file, err := os.Open(filepath.Join(dir, databaseName))
	if err != nil {
		return "" // opening the backups reports it
	}
	defer file.Close()
	number := make([]byte, 4)
	if _, err := file.ReadAt(number, userVersionField); err != nil || applicationOf(file) != backupID {
		return ""
	}
	_, err = readIndex(filepath.Join(dir, indexName), int64(binary.BigEndian.Uint32(number)))
	if err == nil || errors.Is(err, os.ErrPermission) {
		return ""
	}
	return lostIndex(dir)
}

func lostIndex(dir string) string {
	return filepath.Join(dir, indexName) + " is damaged or missing: only the newest backup can be restored, " +
		"its time is that of the file " + databaseName + ", and the checksum of this file cannot be verified"
}

// listNewest lists the newest backup of a directory without an index.
func (f *Backups) listNewest() error {
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	f.list = []backupEntry{{Time: info.ModTime().UTC().Truncate(time.Second), Size: info.Size()}}
	f.lacksIndex = true
	return nil
}

// checkUnindexed returns an error if the structure of the database is damaged.
func (f *Backups) checkUnindexed() error {
	fault, err := structuralDamage(f.db)
	if fault != "" {
		return refuse(mailbox.Corrupt, opRestore, f.databasePath()+" is damaged: "+fault)
	}
	return err
}
