package sqlite3

import (
	"bytes"
	"fmt"
	"time"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// A Stmt is a prepared statement of a Conn. Usage:
//
//	s.Start(args...)
//	defer s.Reset()
//	for { row, err := s.Step() ... s.Int(0) ... }
type Stmt struct {
	c    *Conn
	p    uintptr
	room uintptr // C memory for the bytes of the arguments
	size int     // size of room
	err  error   // error of Start, returned by Step
}

// Start binds args to the parameters in order. They may be int64, int, uint32, uint64 (below 2^63),
// bool, string, time.Time (stored as Unix microseconds), []byte (nil: NULL) and nil; bytes are
// copied.
func (s *Stmt) Start(args ...any) {
	s.err = s.bind(args)
}

func (s *Stmt) bind(args []any) error {
	need := 0
	for _, a := range args {
		switch v := a.(type) {
		case string:
			need += len(v)
		case []byte:
			need += len(v)
		}
	}
	if need > s.size || s.room == 0 {
		libc.Xfree(s.c.tls, s.room)
		s.size = max(2*need, 64)
		s.room = libc.Xmalloc(s.c.tls, libc.Tsize_t(s.size))
		if s.room == 0 {
			s.size = 0
			return &Error{Code: lib.SQLITE_NOMEM, Text: "out of memory"}
		}
	}
	at := s.room
	for i, a := range args {
		var rc int32
		n := int32(i + 1)
		switch v := a.(type) {
		case nil:
			rc = lib.Xsqlite3_bind_null(s.c.tls, s.p, n)
		case int64:
			rc = lib.Xsqlite3_bind_int64(s.c.tls, s.p, n, v)
		case int:
			rc = lib.Xsqlite3_bind_int64(s.c.tls, s.p, n, int64(v))
		case uint32:
			rc = lib.Xsqlite3_bind_int64(s.c.tls, s.p, n, int64(v))
		case uint64:
			rc = lib.Xsqlite3_bind_int64(s.c.tls, s.p, n, int64(v))
		case bool:
			var b int64
			if v {
				b = 1
			}
			rc = lib.Xsqlite3_bind_int64(s.c.tls, s.p, n, b)
		case time.Time:
			rc = lib.Xsqlite3_bind_int64(s.c.tls, s.p, n, v.UnixMicro())
		case string:
			copy(bytesAt(at, len(v)), v)
			rc = lib.Xsqlite3_bind_text(s.c.tls, s.p, n, at, int32(len(v)), lib.SQLITE_STATIC)
			at += uintptr(len(v))
		case []byte:
			if v == nil {
				rc = lib.Xsqlite3_bind_null(s.c.tls, s.p, n)
				break
			}
			copy(bytesAt(at, len(v)), v)
			rc = lib.Xsqlite3_bind_blob(s.c.tls, s.p, n, at, int32(len(v)), lib.SQLITE_STATIC)
			at += uintptr(len(v))
		default:
			// The message leaves out the type: including it would move all arguments to the heap.
			return &Error{Code: lib.SQLITE_MISUSE, Text: "an argument of a type that cannot be bound"}
		}
		if rc != lib.SQLITE_OK {
			return s.c.fail(rc)
		}
	}
	return nil
}

// Step advances to the next row and reports whether there is one.
func (s *Stmt) Step() (bool, error) {
	if s.err != nil {
		return false, s.err
	}
	switch rc := lib.Xsqlite3_step(s.c.tls, s.p); rc {
	case lib.SQLITE_ROW:
		return true, nil
	case lib.SQLITE_DONE:
		return false, nil
	default:
		return false, s.c.fail(rc)
	}
}

// Reset ends the current run of the statement and releases its snapshot. Start can then run the
// statement again. The old arguments stay bound until then. This is safe, because they are copies
// in memory that belongs to the statement.
func (s *Stmt) Reset() {
	lib.Xsqlite3_reset(s.c.tls, s.p)
	if s.c.Observe != nil {
		const andClear = 1
		steps := lib.Xsqlite3_stmt_status(s.c.tls, s.p, lib.SQLITE_STMTSTATUS_VM_STEP, andClear)
		s.c.Observe(libc.GoString(lib.Xsqlite3_sql(s.c.tls, s.p)), int(steps))
	}
}

// Int returns column i, counted from 0, as a number; NULL is 0.
func (s *Stmt) Int(i int) int64 { return lib.Xsqlite3_column_int64(s.c.tls, s.p, int32(i)) }

// Null reports whether column i is NULL.
func (s *Stmt) Null(i int) bool {
	return lib.Xsqlite3_column_type(s.c.tls, s.p, int32(i)) == lib.SQLITE_NULL
}

// Bytes returns column i, a text or a blob, in SQLite's memory. The result is valid until the next
// Step or Reset and must not be changed.
func (s *Stmt) Bytes(i int) []byte {
	p := lib.Xsqlite3_column_blob(s.c.tls, s.p, int32(i))
	n := lib.Xsqlite3_column_bytes(s.c.tls, s.p, int32(i))
	if p == 0 || n == 0 {
		return nil
	}
	return bytesAt(p, int(n))
}

// Text returns a copy of column i.
func (s *Stmt) Text(i int) string { return string(s.Bytes(i)) }

// Scan copies the columns to dest, which has pointers to int64, int, bool, string, time.Time or
// []byte, or values with the method ScanBytes. It is slower than the other methods.
func (s *Stmt) Scan(dest ...any) error {
	for i, d := range dest {
		switch d := d.(type) {
		case *int64:
			*d = s.Int(i)
		case *int:
			*d = int(s.Int(i))
		case *bool:
			*d = s.Int(i) != 0
		case *string:
			*d = s.Text(i)
		case *time.Time:
			*d = time.UnixMicro(s.Int(i))
		case *[]byte:
			*d = bytes.Clone(s.Bytes(i))
		case BytesScanner:
			if err := d.ScanBytes(s.Bytes(i)); err != nil {
				return err
			}
		default:
			return fmt.Errorf("column %d cannot be copied to a %T", i, d)
		}
	}
	return nil
}

func (s *Stmt) finalize() {
	lib.Xsqlite3_finalize(s.c.tls, s.p)
	libc.Xfree(s.c.tls, s.room)
	s.p, s.room, s.size = 0, 0, 0
}

// bytesAt returns C memory as a slice.
func bytesAt(p uintptr, n int) []byte { return unsafe.Slice((*byte)(pointer(p)), n) }

// pointer converts an address in C memory into a pointer. Go's collector neither moves nor frees
// this memory, which go vet cannot know from a uintptr.
func pointer(p uintptr) unsafe.Pointer { return *(*unsafe.Pointer)(unsafe.Pointer(&p)) }

// A BytesScanner is a destination for a column that takes the column's bytes.
type BytesScanner interface {
	ScanBytes(b []byte) error
}
