package cafile

import (
	"crypto/x509"
	"errors"
	"io/fs"
	"net/http"
	"sync"

	"github.com/starling-mail/starling/internal/filewatch"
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

// Transport returns a transport like t that verifies servers with the present result of roots. t must
// have a TLSClientConfig. If roots is nil, the result is t.
func Transport(t *http.Transport, roots func() *x509.CertPool) http.RoundTripper {
	if roots == nil {
		return t
	}
	return &transport{roots: roots, current: t}
}

// Follow returns a transport like t that follows the changes of file, from which the caller has
// loaded the authorities of t. If file is empty, t's authorities stay.
func Follow(t *http.Transport, file string) http.RoundTripper {
	roots, _ := Watch(file) // as long as the file is unreadable, t's authorities stay
	return Transport(t, roots)
}

type transport struct {
	roots func() *x509.CertPool

	mu      sync.Mutex
	current *http.Transport
}

func (t *transport) get() *http.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	if pool := t.roots(); pool != nil && pool != t.current.TLSClientConfig.RootCAs {
		t.current.CloseIdleConnections()
		t.current = t.current.Clone()
		t.current.TLSClientConfig.RootCAs = pool
	}
	return t.current
}

func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) { return t.get().RoundTrip(r) }

func (t *transport) CloseIdleConnections() { t.get().CloseIdleConnections() }
