package sqlite3

import (
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// logBufferSize is the number of bytes that a logBuffer collects before it writes them. SQLite's
// interface to the operating system writes less than 128 KiB in one call.
const logBufferSize = 127 << 10

// A logBuffer collects what a connection writes to the write-ahead log. SQLite makes two system
// calls for each changed page, one of them for 24 bytes. Other connections read a transaction only
// after the log was synced, so it is early enough to write the collected bytes before the sync.
type logBuffer struct {
	tls  *libc.TLS
	file uintptr // sqlite3_file of the log
	base uintptr // its original methods
	own  uintptr // its new methods
	data uintptr // C memory for logBufferSize bytes
	at   int64   // offset in the log of the collected bytes
	n    int     // number of collected bytes
	end  int64   // offset after the last write of SQLite
	// direct turns the buffer off.
	direct bool
	funcs  []any // keeps Go functions alive that C memory refers to
}

// BufferLog makes the connection write each transaction to the log with few system calls. The
// connection must be in WAL mode, and synchronous must be FULL or EXTRA.
func (c *Conn) BufferLog() error {
	b := &logBuffer{tls: c.tls}
	name, err := libc.CString("main")
	if err != nil {
		return err
	}
	defer libc.Xfree(c.tls, name)
	*(*uintptr)(pointer(c.slot)) = 0
	if rc := lib.Xsqlite3_file_control(c.tls, c.db, name, lib.SQLITE_FCNTL_JOURNAL_POINTER, c.slot); rc != lib.SQLITE_OK {
		return c.fail(rc)
	}
	b.file = *(*uintptr)(pointer(c.slot))
	if b.file == 0 || b.head().FpMethods == 0 {
		return &Error{Code: lib.SQLITE_MISUSE, Text: "the connection has no write-ahead log"}
	}
	b.base = b.head().FpMethods
	b.direct = !b.keepsNeighbours()
	b.data = libc.Xmalloc(c.tls, logBufferSize)
	b.own = libc.Xmalloc(c.tls, libc.Tsize_t(unsafe.Sizeof(lib.Tsqlite3_io_methods{})))
	if b.data == 0 || b.own == 0 {
		b.free()
		return &Error{Code: lib.SQLITE_NOMEM, Text: "out of memory"}
	}
	b.install()
	c.log = b
	return nil
}

// keepsNeighbours reports whether the file system changes only the written bytes, even if the power
// fails. Otherwise SQLite also writes to the log after the sync, so nothing may be buffered.
func (b *logBuffer) keepsNeighbours() bool {
	characteristics := goFunc[func(*libc.TLS, uintptr) int32](b.methods().FxDeviceCharacteristics)
	return characteristics(b.tls, b.file)&lib.SQLITE_IOCAP_POWERSAFE_OVERWRITE != 0
}

// LogSize returns the size of the used part of the write-ahead log in bytes, after the last write
// of this connection. The connection must have a log buffer.
func (c *Conn) LogSize() int64 { return c.log.end }

func (b *logBuffer) head() *lib.Tsqlite3_file { return (*lib.Tsqlite3_file)(pointer(b.file)) }

func (b *logBuffer) methods() *lib.Tsqlite3_io_methods {
	return (*lib.Tsqlite3_io_methods)(pointer(b.base))
}

// install replaces the methods of the file that depend on its contents.
func (b *logBuffer) install() {
	m := *b.methods()
	m.FxWrite = cFunc(&b.funcs, b.write)
	m.FxRead = cFunc(&b.funcs, func(tls *libc.TLS, file, to uintptr, n int32, at int64) int32 {
		if rc := b.flush(tls); rc != lib.SQLITE_OK {
			return rc
		}
		return goFunc[func(*libc.TLS, uintptr, uintptr, int32, int64) int32](b.methods().FxRead)(tls, file, to, n, at)
	})
	m.FxSync = cFunc(&b.funcs, func(tls *libc.TLS, file uintptr, flags int32) int32 {
		if rc := b.flush(tls); rc != lib.SQLITE_OK {
			return rc
		}
		return goFunc[func(*libc.TLS, uintptr, int32) int32](b.methods().FxSync)(tls, file, flags)
	})
	m.FxTruncate = cFunc(&b.funcs, func(tls *libc.TLS, file uintptr, size int64) int32 {
		if rc := b.flush(tls); rc != lib.SQLITE_OK {
			return rc
		}
		return goFunc[func(*libc.TLS, uintptr, int64) int32](b.methods().FxTruncate)(tls, file, size)
	})
	m.FxFileSize = cFunc(&b.funcs, func(tls *libc.TLS, file, to uintptr) int32 {
		if rc := b.flush(tls); rc != lib.SQLITE_OK {
			return rc
		}
		return goFunc[func(*libc.TLS, uintptr, uintptr) int32](b.methods().FxFileSize)(tls, file, to)
	})
	*(*lib.Tsqlite3_io_methods)(pointer(b.own)) = m
	b.head().FpMethods = b.own
}

// write collects n bytes of a transaction.
func (b *logBuffer) write(tls *libc.TLS, _, from uintptr, n int32, at int64) int32 {
	size := int(n)
	if b.n > 0 && (at != b.at+int64(b.n) || b.n+size > logBufferSize) {
		if rc := b.flush(tls); rc != lib.SQLITE_OK {
			return rc
		}
	}
	b.end = at + int64(n)
	if b.direct || size > logBufferSize {
		return b.writeThrough(tls, from, n, at)
	}
	if b.n == 0 {
		b.at = at
	}
	copy(bytesAt(b.data+uintptr(b.n), size), bytesAt(from, size))
	b.n += size
	return lib.SQLITE_OK
}

// flush writes the collected bytes. After an error they are dropped, because SQLite then rolls the
// transaction back.
func (b *logBuffer) flush(tls *libc.TLS) int32 {
	if b.n == 0 {
		return lib.SQLITE_OK
	}
	n := int32(b.n)
	b.n = 0
	return b.writeThrough(tls, b.data, n, b.at)
}

func (b *logBuffer) writeThrough(tls *libc.TLS, from uintptr, n int32, at int64) int32 {
	return goFunc[func(*libc.TLS, uintptr, uintptr, int32, int64) int32](b.methods().FxWrite)(tls, b.file, from, n, at)
}

// free releases the memory after SQLite has closed the file.
func (b *logBuffer) free() {
	libc.Xfree(b.tls, b.data)
	libc.Xfree(b.tls, b.own)
}
