package cafile

import (
	"crypto/x509"
	"net/http"
	"os"
	"sync"
)

// Watch is like Load, but returns a function that gives the file's present authorities. While the
// file is missing or has no certificate, the previous ones stay. Any goroutine may call it.
func Watch(file string) (func() *x509.CertPool, error) {
	seen, _ := os.Stat(file) // before Load, so that no change is missed
	pool, err := Load(file)
	var mu sync.Mutex
	return func() *x509.CertPool {
		if file == "" {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		now, err := os.Stat(file)
		if err != nil || os.SameFile(now, seen) && now.ModTime().Equal(seen.ModTime()) && now.Size() == seen.Size() {
			return pool
		}
		if renewed, err := Load(file); err == nil {
			pool, seen = renewed, now
		}
		return pool
	}, err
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
	roots, _ := Watch(file) // as long as the file is faulty, t's authorities stay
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
