package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/network/httpclient"
)

// connectTimeout is the time limit for connecting, and for the TLS handshake.
const connectTimeout = 5 * time.Second

// newTransport returns a transport for these options. The S3 library builds its own client on it.
func newTransport(o Options) http.RoundTripper {
	client := httpclient.New(httpclient.Options{
		ConnectTimeout: connectTimeout,
		Roots:          o.RootCAs,
		RenewedRoots:   cafile.Follow(o.RootsFile),
		NoCompression:  true, // read objects as they are stored
		MaxConns:       o.Connections,
		MaxIdleConns:   o.Connections,
	})
	return client.Transport
}

// verified turns a gateway's page with a status of success into an error. Package minio would take
// it for a completed upload or deletion, an empty list, or the content of a blob.
type verified struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (v verified) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := v.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 == 2 && isGatewayPage(r.Method, resp) {
		resp.Body.Close()
		return nil, fmt.Errorf("%w (status %d)", errGateway, resp.StatusCode)
	}
	return resp, nil
}

// isGatewayPage reports whether no object store would report a success with this answer.
func isGatewayPage(method string, resp *http.Response) bool {
	if resp.Header.Get("X-Amz-Request-Id") != "" { // not all object stores send it
		return false
	}
	if method == http.MethodPost { // Google labels this XML as HTML; putParts fails unless it has the expected fields
		return false
	}
	etag := strings.Trim(resp.Header.Get("ETag"), `"`)
	isEmptyFile := strings.HasSuffix(etag, "-0") // nginx appends a file's size, and S3 its number of parts
	if method == http.MethodPut && (etag == "" || isEmptyFile || resp.ContentLength > 0) {
		return true
	}
	// Some object stores give the type of HTML to their empty answers.
	hasBody := method != http.MethodHead && resp.ContentLength != 0
	return hasBody && strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html")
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
