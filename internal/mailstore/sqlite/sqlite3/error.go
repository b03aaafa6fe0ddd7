package sqlite3

import (
	"fmt"
	"syscall"

	lib "modernc.org/sqlite/lib"
)

// An Error is an error of SQLite.
type Error struct {
	Code  int    // the extended result code
	Errno int    // of the operating system; 0 if it was not involved
	Text  string // SQLite's message
}

func (e *Error) Error() string { return fmt.Sprintf("sqlite: %s (%d)", e.Text, e.Code) }

// Full reports whether the disk is full, or the database has reached a size limit of SQLite.
func (e *Error) Full() bool { return e.Code&0xff == lib.SQLITE_FULL }

// NoSpace reports whether the disk, or the quota of this process on it, is full.
func (e *Error) NoSpace() bool {
	if e.Code&0xff != lib.SQLITE_IOERR && e.Code&0xff != lib.SQLITE_CANTOPEN { // for other codes Errno may be of an earlier error
		return e.Full()
	}
	return e.Errno == int(syscall.ENOSPC) || e.Errno == int(syscall.EDQUOT)
}

// Corrupt reports whether the database is damaged.
func (e *Error) Corrupt() bool {
	return e.Code&0xff == lib.SQLITE_CORRUPT || e.Code&0xff == lib.SQLITE_NOTADB
}

// Temporary reports whether the operation may succeed later. This is so after a full disk, a lack
// of memory, an I/O error, a lock, or an interruption.
func (e *Error) Temporary() bool {
	switch e.Code & 0xff {
	case lib.SQLITE_FULL, lib.SQLITE_NOMEM, lib.SQLITE_IOERR, lib.SQLITE_BUSY, lib.SQLITE_LOCKED, lib.SQLITE_CANTOPEN, lib.SQLITE_INTERRUPT:
		return true
	}
	return false
}
