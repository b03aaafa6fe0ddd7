package cafile

import (
	"crypto/x509"
	"errors"
	"io/fs"
	"sync"

	"github.com/starling-mail/starling/internal/base/filewatch"
)

// Watch is like Load, but returns a function that gives the file's present authorities. While the
// file cannot be read, the previous ones stay. While it has no certificate, no authority is
// trusted. Any goroutine may call the function.
func Watch(file string) (func() *x509.CertPool, error) {
	if file == "" {
		return func() *x509.CertPool { return nil }, nil
	}
	w := &watchedPool{file: filewatch.File{Path: file}}
	err := w.refresh()
	return w.get, err
}

// A watchedPool has the authorities of a file.
type watchedPool struct {
	mu   sync.Mutex
	file filewatch.File
	pool *x509.CertPool // nil until the file could be read
}

func (w *watchedPool) get() *x509.CertPool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refresh() // the handshakes report an empty pool
	return w.pool
}

// refresh reads the file if it has changed.
func (w *watchedPool) refresh() error {
	changed, err := w.file.Changed()
	if !changed {
		return err
	}
	pool, err := Load(w.file.Path)
	_, unreadable := errors.AsType[*fs.PathError](err)
	switch {
	case unreadable:
		w.file.Forget()
	case err != nil:
		w.pool = x509.NewCertPool()
	default:
		w.pool = pool
	}
	return err
}

// Follow is Watch for a file that the caller has already loaded. Until the file can be read, the
// function returns nil, and the caller keeps its authorities.
func Follow(file string) func() *x509.CertPool {
	roots, _ := Watch(file)
	return roots
}
