// Package httpclient builds the clients for all outgoing HTTP requests, so that they agree on TLS,
// proxies, redirects and limits.
package httpclient

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// The default time limits for connecting are those of http.DefaultTransport.
	dialTimeout      = 30 * time.Second
	handshakeTimeout = 10 * time.Second
	// idleTimeout closes unused connections before a firewall silently forgets them.
	idleTimeout = time.Minute
	// continueTimeout is the wait for "100 Continue", after which a body is sent anyway.
	continueTimeout = time.Second
	// maxHeaderBytes limits the header of a response. The default of net/http is 10 MB.
	maxHeaderBytes = 64 << 10
)

// Options configure a client. With the zero value it trusts the system's CAs, uses the proxy of the
// environment (HTTPS_PROXY, HTTP_PROXY, NO_PROXY), and follows no redirect.
type Options struct {
	// Timeout limits a whole request, including the body of the response. 0: no limit.
	Timeout time.Duration
	// ConnectTimeout limits connecting, and again the TLS handshake. 0: 30 and 10 seconds.
	ConnectTimeout time.Duration
	// PingAfter is the silence after which an HTTP/2 connection is checked with a ping. Without
	// pings, all requests keep using a dead connection. 0: no pings.
	PingAfter time.Duration

	// Roots are the CAs that verify servers. nil: the system's.
	Roots *x509.CertPool
	// RenewedRoots, if set, is called before each request. A result other than nil replaces Roots.
	// See cafile.Watch and cafile.Follow.
	RenewedRoots func() *x509.CertPool
	// Certificates are shown to servers that ask for a client certificate.
	Certificates []tls.Certificate

	// NoProxy ignores the proxy of the environment.
	NoProxy bool
	// FollowRedirects follows up to 10 redirects, which may take the body of a request to another
	// host. Otherwise the caller gets the redirect as the response.
	FollowRedirects bool
	// NoCompression asks for responses as they are stored, without gzip.
	NoCompression bool

	// MaxConns limits the connections to each host. 0: no limit.
	MaxConns int
	// MaxIdleConns limits the unused connections that are kept for each host. 0: two.
	MaxIdleConns int
}

// New returns a client with connections of its own. CloseIdleConnections releases them.
func New(o Options) *http.Client {
	client := &http.Client{Transport: newTransport(o), Timeout: o.Timeout}
	if !o.FollowRedirects {
		client.CheckRedirect = refuseRedirect
	}
	return client
}

func refuseRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

func newTransport(o Options) http.RoundTripper {
	dialer := &net.Dialer{Timeout: cmp.Or(o.ConnectTimeout, dialTimeout)}
	transport := &http.Transport{
		DialContext: dialer.DialContext,
		TLSClientConfig: &tls.Config{
			RootCAs:      o.Roots,
			Certificates: o.Certificates,
			MinVersion:   tls.VersionTLS12,
		},
		TLSHandshakeTimeout:    cmp.Or(o.ConnectTimeout, handshakeTimeout),
		ForceAttemptHTTP2:      true,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: o.PingAfter},
		DisableCompression:     o.NoCompression,
		MaxConnsPerHost:        o.MaxConns,
		MaxIdleConnsPerHost:    o.MaxIdleConns,
		IdleConnTimeout:        idleTimeout,
		ExpectContinueTimeout:  continueTimeout,
		MaxResponseHeaderBytes: maxHeaderBytes,
	}
	if !o.NoProxy {
		transport.Proxy = http.ProxyFromEnvironment
	}
	if o.RenewedRoots == nil {
		return transport
	}
	return &renewingTransport{roots: o.RenewedRoots, transport: transport}
}

// A renewingTransport replaces its transport when the CAs change, so that no further request uses a
// connection that the old CAs have verified.
type renewingTransport struct {
	roots func() *x509.CertPool

	mu        sync.Mutex
	transport *http.Transport
}

// RoundTrip implements http.RoundTripper.
func (t *renewingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.current().RoundTrip(r)
}

// CloseIdleConnections is called by the method of http.Client with the same name.
func (t *renewingTransport) CloseIdleConnections() { t.current().CloseIdleConnections() }

func (t *renewingTransport) current() *http.Transport {
	t.mu.Lock()
	defer t.mu.Unlock()
	roots := t.roots()
	if roots != nil && roots != t.transport.TLSClientConfig.RootCAs {
		t.transport.CloseIdleConnections()
		t.transport = t.transport.Clone()
		t.transport.TLSClientConfig.RootCAs = roots
	}
	return t.transport
}
