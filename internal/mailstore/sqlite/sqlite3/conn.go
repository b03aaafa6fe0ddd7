// Package sqlite3 is a thin layer over SQLite's C interface, which modernc.org/sqlite provides in
// Go. The store uses it instead of database/sql for two reasons. The store must see whether a
// transaction is still open after an error, which database/sql hides. And this package reads a row
// in about a third of the time and without allocating memory, while database/sql allocates seven
// times (BenchmarkRows).
package sqlite3

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// A Conn is one connection to a database. Only one goroutine at a time may use it and its
// statements, but any goroutine may call Interrupt.
type Conn struct {
	// Observe, if set, is called after each run of a statement, with its number of steps in SQLite's virtual
	// machine. Each row that the statement visits takes a few steps.
	Observe func(sql string, steps int)

	tls   *libc.TLS
	db    uintptr
	live  sync.Mutex // held by Close and by Interrupt
	slot  uintptr    // room for a pointer that SQLite returns
	stmts map[string]*Stmt
	vfs   *rereader
	log   *logBuffer // nil without BufferLog
}

// Open opens the database file at path and creates it if needed. vfs selects SQLite's interface to
// the operating system, such as one that a test registered; "" is the default.
func Open(path, vfs string) (*Conn, error) {
	return connect(path, vfs, lib.SQLITE_OPEN_READWRITE|lib.SQLITE_OPEN_CREATE)
}

// OpenWithoutLog opens a database file for reading, and ignores its write-ahead log. It takes no
// locks, so the file must not change meanwhile.
func OpenWithoutLog(path, vfs string) (*Conn, error) {
	uri := "file:" + url.PathEscape(path) + "?immutable=1"
	return connect(uri, vfs, lib.SQLITE_OPEN_READONLY|lib.SQLITE_OPEN_URI)
}

func connect(path, vfs string, flags int32) (*Conn, error) {
	c := &Conn{tls: libc.NewTLS(), stmts: make(map[string]*Stmt)}
	c.slot = libc.Xmalloc(c.tls, libc.Tsize_t(unsafe.Sizeof(uintptr(0))))
	if c.slot == 0 {
		c.tls.Close()
		return nil, &Error{Code: lib.SQLITE_NOMEM, Text: "out of memory"}
	}
	if err := c.open(path, vfs, flags); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Conn) open(path, vfs string, flags int32) error {
	name, err := libc.CString(path)
	if err != nil {
		return err
	}
	defer libc.Xfree(c.tls, name)
	c.vfs, err = newRereader(c.tls, vfs)
	if err != nil {
		return err
	}
	*(*uintptr)(pointer(c.slot)) = 0
	// One goroutine at a time uses the connection, so SQLite needs no mutex of its own.
	rc := lib.Xsqlite3_open_v2(c.tls, name, c.slot, flags|lib.SQLITE_OPEN_NOMUTEX, c.vfs.name)
	c.db = *(*uintptr)(pointer(c.slot)) // set even if opening failed
	if rc != lib.SQLITE_OK {
		return c.fail(rc)
	}
	lib.Xsqlite3_extended_result_codes(c.tls, c.db, 1)
	return c.keepPlans()
}

// keepPlans makes SQLite plan each statement once. By default, SQLite plans a statement again
// whenever a parameter for LIMIT is bound, which takes longer than reading some rows.
func (c *Conn) keepPlans() error { return c.enable(lib.SQLITE_DBCONFIG_ENABLE_QPSG) }

// SkipLastCheckpoint makes Close leave the database file and its log as they are.
func (c *Conn) SkipLastCheckpoint() error { return c.enable(lib.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE) }

// enable switches on an option of sqlite3_db_config.
func (c *Conn) enable(option int32) error {
	args := libc.Xmalloc(c.tls, 2*8) // 8 bytes for each variadic argument
	if args == 0 {
		return &Error{Code: lib.SQLITE_NOMEM, Text: "out of memory"}
	}
	defer libc.Xfree(c.tls, args)
	enable := libc.VaList(args, int32(1), uintptr(0)) // on, and no pointer for the resulting setting
	rc := lib.Xsqlite3_db_config(c.tls, c.db, option, enable)
	if rc != lib.SQLITE_OK {
		return c.fail(rc)
	}
	return nil
}

// Close finalizes all statements and closes the connection. An open transaction is rolled back.
func (c *Conn) Close() error {
	for _, s := range c.stmts {
		s.finalize()
	}
	c.stmts = nil
	c.live.Lock()
	defer c.live.Unlock()
	var err error
	if c.db != 0 {
		if rc := lib.Xsqlite3_close_v2(c.tls, c.db); rc != lib.SQLITE_OK {
			err = c.fail(rc)
		}
		c.db = 0
	}
	if c.log != nil {
		c.log.free()
	}
	if c.vfs != nil {
		c.vfs.free(c.tls)
	}
	libc.Xfree(c.tls, c.slot)
	c.tls.Close()
	return err
}

// foreign matches the parts of PostgreSQL's statements that SQLite writes differently, or does not
// need: the dollar sign of a parameter, and row locks.
var foreign = regexp.MustCompile(`\$\d| FOR UPDATE( OF \w+)?`)

// translate makes one of PostgreSQL's statements usable.
func translate(sql string) string {
	return foreign.ReplaceAllStringFunc(sql, func(s string) string {
		if number, ok := strings.CutPrefix(s, "$"); ok {
			return "?" + number
		}
		return ""
	})
}

// Prepare returns the statement for sql. The connection prepares each statement once and keeps it.
// Parameters may be ?, ?1 or $1.
func (c *Conn) Prepare(sql string) (*Stmt, error) {
	if s, ok := c.stmts[sql]; ok {
		return s, nil
	}
	text, err := libc.CString(translate(sql))
	if err != nil {
		return nil, err
	}
	defer libc.Xfree(c.tls, text)
	*(*uintptr)(pointer(c.slot)) = 0
	rc := lib.Xsqlite3_prepare_v3(c.tls, c.db, text, -1, lib.SQLITE_PREPARE_PERSISTENT, c.slot, 0)
	if rc != lib.SQLITE_OK {
		return nil, fmt.Errorf("prepare %q: %w", sql, c.fail(rc))
	}
	s := &Stmt{c: c, p: *(*uintptr)(pointer(c.slot))}
	c.stmts[sql] = s
	return s, nil
}

// Exec runs sql with args (see Stmt.Start) to its end and ignores its rows.
func (c *Conn) Exec(sql string, args ...any) error {
	s, err := c.Prepare(sql)
	if err != nil {
		return err
	}
	s.Start(args...)
	defer s.Reset()
	for {
		if row, err := s.Step(); err != nil || !row {
			return err
		}
	}
}

// Changes returns how many rows the last statement changed.
func (c *Conn) Changes() int64 { return lib.Xsqlite3_changes64(c.tls, c.db) }

// TotalChanges returns how many rows all statements of the connection have changed. A statement
// that failed does not count.
func (c *Conn) TotalChanges() int64 { return lib.Xsqlite3_total_changes64(c.tls, c.db) }

// InTransaction reports whether a transaction is open. After some errors (full disk, I/O, memory)
// SQLite itself has already rolled back the transaction.
func (c *Conn) InTransaction() bool { return lib.Xsqlite3_get_autocommit(c.tls, c.db) == 0 }

// Interrupt makes the running statement fail with SQLITE_INTERRUPT. After Close it has no effect.
func (c *Conn) Interrupt() {
	c.live.Lock()
	defer c.live.Unlock()
	if c.db == 0 {
		return
	}
	tls := libc.NewTLS() // c.tls belongs to the interrupted goroutine
	defer tls.Close()
	lib.Xsqlite3_interrupt(tls, c.db)
}

// fail converts a result code into an Error.
func (c *Conn) fail(rc int32) error {
	e := &Error{Code: int(rc), Text: libc.GoString(lib.Xsqlite3_errstr(c.tls, rc))}
	if c.db != 0 {
		e.Errno = int(lib.Xsqlite3_system_errno(c.tls, c.db))
		if msg := libc.GoString(lib.Xsqlite3_errmsg(c.tls, c.db)); msg != e.Text {
			e.Text += ": " + msg
		}
	}
	return e
}
