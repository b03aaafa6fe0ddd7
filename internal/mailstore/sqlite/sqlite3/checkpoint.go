package sqlite3

import (
	"sync/atomic"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// Parts of the index of the write-ahead log (https://sqlite.org/walformat.html, section 2).
const (
	indexPart = 32 << 10 // size of its first part in bytes
	// copiedAt is the offset of the number of log pages that are already in the database file.
	copiedAt = 96
)

// CopyAgain makes the next checkpoint copy all pages of the write-ahead log into the database file,
// also the pages that earlier checkpoints have copied. Call it after a checkpoint has failed,
// before the next one begins.
//
// If other connections write during a checkpoint, SQLite does not sync the database file, and
// leaves this to a later checkpoint. If that sync fails, Linux forgets the pages that it could not
// write, and the next sync succeeds. SQLite would then overwrite the log, although only the log
// still has these pages.
func (c *Conn) CopyAgain() error {
	file, methods, err := c.database()
	if err != nil {
		return err
	}
	*(*uintptr)(pointer(c.slot)) = 0
	rc := goFunc[func(*libc.TLS, uintptr, int32, int32, int32, uintptr) int32](methods.FxShmMap)(c.tls, file, 0, indexPart, 0, c.slot)
	if rc != lib.SQLITE_OK {
		return c.fail(rc)
	}
	if index := *(*uintptr)(pointer(c.slot)); index != 0 { // without an index, nothing was copied
		atomic.StoreUint32((*uint32)(pointer(index+copiedAt)), 0)
	}
	return nil
}

// SyncDatabase syncs the database file, but not the write-ahead log.
func (c *Conn) SyncDatabase() error {
	file, methods, err := c.database()
	if err != nil {
		return err
	}
	if rc := goFunc[func(*libc.TLS, uintptr, int32) int32](methods.FxSync)(c.tls, file, lib.SQLITE_SYNC_NORMAL); rc != lib.SQLITE_OK {
		return c.fail(rc)
	}
	return nil
}

// database returns SQLite's sqlite3_file of the database file, and its methods.
func (c *Conn) database() (file uintptr, methods *lib.Tsqlite3_io_methods, err error) {
	name, err := libc.CString("main")
	if err != nil {
		return 0, nil, err
	}
	defer libc.Xfree(c.tls, name)
	*(*uintptr)(pointer(c.slot)) = 0
	if rc := lib.Xsqlite3_file_control(c.tls, c.db, name, lib.SQLITE_FCNTL_FILE_POINTER, c.slot); rc != lib.SQLITE_OK {
		return 0, nil, c.fail(rc)
	}
	file = *(*uintptr)(pointer(c.slot))
	return file, (*lib.Tsqlite3_io_methods)(pointer((*lib.Tsqlite3_file)(pointer(file)).FpMethods)), nil
}
