package s3

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"time"
)

// connectTimeout is the time limit for connecting, and for the TLS handshake.
const connectTimeout = 5 * time.Second

// idleTime is the time after which unused connections are closed.
const idleTime = 90 * time.Second

// newTransport returns a transport for these options.
func newTransport(o Options) *http.Transport {
	return &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSHandshakeTimeout:   connectTimeout,
		TLSClientConfig:       &tls.Config{RootCAs: o.RootCAs, MinVersion: tls.VersionTLS12},
		ForceAttemptHTTP2:     true,
		MaxConnsPerHost:       o.Connections,
		MaxIdleConnsPerHost:   o.Connections,
		IdleConnTimeout:       idleTime,
		ExpectContinueTimeout: time.Second,
		DisableCompression:    true, // read objects as they are stored
	}
}

// timed ends requests without progress: the time limit begins again whenever the object store takes
// or sends some bytes. Requests are sent from memory, so only the object store and the network can
// exceed the limit.
type timed struct {
	http.RoundTripper
	timeout time.Duration
}

// RoundTrip implements http.RoundTripper.
func (t timed) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	timer := time.AfterFunc(t.timeout, func() { cancel(context.DeadlineExceeded) })
	r = r.WithContext(ctx)
	if r.Body != nil {
		r.Body = &timedBody{r.Body, timer, t.timeout, func() {}}
	}
	end := func() {
		timer.Stop()
		cancel(nil)
	}
	resp, err := t.RoundTripper.RoundTrip(r)
	if err != nil {
		end()
		return nil, err
	}
	resp.Body = &timedBody{resp.Body, timer, t.timeout, end}
	return resp, nil
}

// A timedBody restarts the timer of its request at each Read.
type timedBody struct {
	io.ReadCloser
	timer   *time.Timer
	timeout time.Duration
	end     func() // called by Close
}

// Read implements io.Reader.
func (b *timedBody) Read(p []byte) (int, error) {
	b.timer.Reset(b.timeout)
	return b.ReadCloser.Read(p)
}

// Close implements io.Closer.
func (b *timedBody) Close() error {
	defer b.end()
	return b.ReadCloser.Close()
}
