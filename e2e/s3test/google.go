package s3test

import (
	"bytes"
	"io"
	"net/http"
	"strings"
)

// GoogleEndpoint is the endpoint of Google Cloud Storage, for which S3 clients behave differently.
const GoogleEndpoint = "storage.googleapis.com"

// Google returns a transport that sends requests for any host to the server. It imitates two
// differences between Google Cloud Storage and S3: requests need no Content-Length, and chunked
// signatures are refused.
func (s *Server) Google() http.RoundTripper { return google{s.Endpoint, new(http.Transport)} }

type google struct {
	address string
	http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (g google) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
		r.Body.Close()
		const text = `<Error><Code>InvalidArgument</Code><Message>Invalid argument.</Message></Error>`
		return &http.Response{
			StatusCode: http.StatusBadRequest,
			ProtoMajor: 1,
			ProtoMinor: 1,
			Header:     make(http.Header),
			Body:       io.NopCloser(strings.NewReader(text)),
			Request:    r,
		}, nil
	}
	to := r.Clone(r.Context())
	if to.Host == "" {
		to.Host = r.URL.Host // covered by the signature
	}
	to.URL.Scheme, to.URL.Host = "http", g.address
	if r.ContentLength < 0 {
		body, err := io.ReadAll(r.Body)
		r.Body.Close()
		if err != nil {
			return nil, err
		}
		to.Body = io.NopCloser(bytes.NewReader(body))
		to.ContentLength = int64(len(body))
		to.TransferEncoding = nil
	}
	return g.RoundTripper.RoundTrip(to)
}
