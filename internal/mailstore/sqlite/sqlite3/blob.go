package sqlite3

import (
	"bytes"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// ReadStart returns at most limit bytes from the start of a text or blob in the row with this rowid,
// which must exist. Unlike substr in a statement, it does not read the pages of the rest.
func (c *Conn) ReadStart(table, column string, rowid int64, limit int) ([]byte, error) {
	const database = "main"
	names, err := libc.CString(database + "\x00" + table + "\x00" + column)
	if err != nil {
		return nil, err
	}
	defer libc.Xfree(c.tls, names)
	tableName := names + uintptr(len(database)+1)
	columnName := tableName + uintptr(len(table)+1)

	const readOnly = 0
	rc := lib.Xsqlite3_blob_open(c.tls, c.db, names, tableName, columnName, rowid, readOnly, c.slot)
	if rc != lib.SQLITE_OK {
		return nil, c.fail(rc)
	}
	blob := *(*uintptr)(pointer(c.slot))
	defer lib.Xsqlite3_blob_close(c.tls, blob)

	size := min(limit, int(lib.Xsqlite3_blob_bytes(c.tls, blob)))
	if size == 0 {
		return nil, nil
	}
	buffer := c.tls.Alloc(size)
	defer c.tls.Free(size)
	rc = lib.Xsqlite3_blob_read(c.tls, blob, buffer, int32(size), 0)
	if rc != lib.SQLITE_OK {
		return nil, c.fail(rc)
	}
	return bytes.Clone(bytesAt(buffer, size)), nil
}
