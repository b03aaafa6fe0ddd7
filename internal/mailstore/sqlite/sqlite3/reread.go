package sqlite3

import (
	"fmt"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// A rereader is the VFS of one connection. It passes everything on to another VFS, and repeats a read
// that fails. SQLite reports EIO as a damaged database, and a statement cannot always be repeated.
type rereader struct {
	base    uintptr             // the other sqlite3_vfs
	own     uintptr             // this sqlite3_vfs
	name    uintptr             // of own
	methods map[uintptr]uintptr // the new sqlite3_io_methods, by the original ones
	funcs   []any               // keeps Go functions alive that C memory refers to
	failed  int                 // reads that have failed twice
}

type (
	openFunc = func(tls *libc.TLS, vfs, path, file uintptr, flags int32, out uintptr) int32
	readFunc = func(tls *libc.TLS, file, to uintptr, n int32, at int64) int32
)

// newRereader registers a rereader for the VFS of the given name; "" is the default one.
func newRereader(tls *libc.TLS, vfs string) (*rereader, error) {
	base, err := findVFS(tls, vfs)
	if err != nil {
		return nil, err
	}
	r := &rereader{base: base, methods: make(map[uintptr]uintptr)}
	r.own = libc.Xmalloc(tls, libc.Tsize_t(unsafe.Sizeof(lib.Tsqlite3_vfs{})))
	r.name, err = libc.CString(fmt.Sprintf("reread-%x", r.own))
	if r.own == 0 || err != nil {
		libc.Xfree(tls, r.own)
		libc.Xfree(tls, r.name)
		return nil, &Error{Code: lib.SQLITE_NOMEM, Text: "out of memory"}
	}
	own := (*lib.Tsqlite3_vfs)(pointer(r.own))
	mutex := lib.Xsqlite3_mutex_alloc(tls, lib.SQLITE_MUTEX_STATIC_MAIN) // guards the field pNext
	lib.Xsqlite3_mutex_enter(tls, mutex)
	*own = *(*lib.Tsqlite3_vfs)(pointer(base))
	lib.Xsqlite3_mutex_leave(tls, mutex)
	own.FzName = r.name
	own.FxOpen = cFunc[openFunc](&r.funcs, r.open)
	lib.Xsqlite3_vfs_register(tls, r.own, 0) // it cannot fail after findVFS has initialized SQLite
	return r, nil
}

func findVFS(tls *libc.TLS, vfs string) (uintptr, error) {
	var name uintptr
	if vfs != "" {
		var err error
		name, err = libc.CString(vfs)
		if err != nil {
			return 0, err
		}
		defer libc.Xfree(tls, name)
	}
	found := lib.Xsqlite3_vfs_find(tls, name)
	if found == 0 {
		return 0, &Error{Code: lib.SQLITE_ERROR, Text: "no such vfs: " + vfs}
	}
	return found, nil
}

// open opens a file with the other VFS, and replaces its method for reading.
func (r *rereader) open(tls *libc.TLS, _, path, file uintptr, flags int32, out uintptr) int32 {
	base := (*lib.Tsqlite3_vfs)(pointer(r.base))
	rc := goFunc[openFunc](base.FxOpen)(tls, r.base, path, file, flags, out)
	if rc != lib.SQLITE_OK {
		return rc
	}
	head := (*lib.Tsqlite3_file)(pointer(file))
	own := r.methods[head.FpMethods]
	if own == 0 {
		own = libc.Xmalloc(tls, libc.Tsize_t(unsafe.Sizeof(lib.Tsqlite3_io_methods{})))
		if own == 0 {
			return lib.SQLITE_NOMEM // SQLite closes the file, since it has methods
		}
		r.methods[head.FpMethods] = own
		methods := (*lib.Tsqlite3_io_methods)(pointer(own))
		*methods = *(*lib.Tsqlite3_io_methods)(pointer(head.FpMethods))
		methods.FxRead = cFunc(&r.funcs, r.repeating(goFunc[readFunc](methods.FxRead)))
	}
	head.FpMethods = own
	return lib.SQLITE_OK
}

// repeating returns a function that calls read, and once more after an error.
func (r *rereader) repeating(read readFunc) readFunc {
	return func(tls *libc.TLS, file, to uintptr, n int32, at int64) int32 {
		var rc int32
		for range 2 {
			rc = read(tls, file, to, n, at)
			if rc == lib.SQLITE_OK || rc == lib.SQLITE_IOERR_SHORT_READ {
				return rc
			}
		}
		r.failed++
		return rc
	}
}

// free unregisters the VFS. Its connection must be closed.
func (r *rereader) free(tls *libc.TLS) {
	lib.Xsqlite3_vfs_unregister(tls, r.own)
	for _, methods := range r.methods {
		libc.Xfree(tls, methods)
	}
	libc.Xfree(tls, r.name)
	libc.Xfree(tls, r.own)
}

// FailedReads returns how many reads of the connection the operating system has failed, although they
// were repeated.
func (c *Conn) FailedReads() int { return c.vfs.failed }

// cFunc returns a Go function in the form in which C memory refers to functions. It adds the function
// to alive, which must be reachable for as long as SQLite may call it.
func cFunc[F any](alive *[]any, f F) uintptr {
	p := &struct{ f F }{f}
	*alive = append(*alive, p)
	return *(*uintptr)(unsafe.Pointer(p))
}

// goFunc is the reverse of cFunc.
func goFunc[F any](p uintptr) F { return *(*F)(unsafe.Pointer(&p)) }
