package s3_test

import (
	"bytes"
	"context"
	"crypto/x509"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
	"github.com/starling-mail/starling/mailbox"
)

// TestTLS: a Store accepts certificates from the configured authorities, and no others.
func TestTLS(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	o := s3.Options{Endpoint: strings.TrimPrefix(server.URL, "https://"), Bucket: "mail", Region: "us-east-1", AccessKey: "a", SecretKey: "s", Retries: 1}
	if _, err := s3.Open(t.Context(), o); mailbox.KindOf(err) != mailbox.Unavailable || !s3.Refused(err) {
		t.Errorf("a server with a certificate of an unknown authority: %v", err)
	}
	o.RootCAs = x509.NewCertPool()
	o.RootCAs.AddCert(server.Certificate())
	if _, err := s3.Open(t.Context(), o); err != nil {
		t.Error(err)
	}
}

// TestStuck: if the server accepts a request and never answers, the request fails after the time
// limit.
func TestStuck(t *testing.T) {
	var stuck atomic.Bool
	end := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if stuck.Load() {
			select {
			case <-end:
			case <-r.Context().Done():
			}
		}
	}))
	defer server.Close()
	defer close(end)
	s := open(t, s3.Options{Endpoint: strings.TrimPrefix(server.URL, "http://"), Bucket: "mail", Region: "us-east-1", AccessKey: "a", SecretKey: "s",
		Insecure: true, Timeout: 100 * time.Millisecond, Retries: 1})
	stuck.Store(true)
	for _, size := range []int{1000, 6 << 20} {
		if _, err := s.Put(t.Context(), blob.NewID(), bytes.NewReader(make([]byte, size))); mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("put of %d bytes: %v", size, err)
		}
	}
	if _, err := s.Open(t.Context(), blob.NewID()); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("open: %v", err)
	}
}

// slowLink is a transport that needs a second for each 64 KiB of a request, in fake time.
type slowLink struct{}

func (slowLink) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		for buf := make([]byte, 64<<10); ; time.Sleep(time.Second) {
			if _, err := io.ReadFull(r.Body, buf); err == io.EOF {
				break
			}
		}
		r.Body.Close()
	}
	if err := context.Cause(r.Context()); err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Etag": {`"1"`}}, Body: http.NoBody, Request: r}, nil
}

// TestSlowUplink uploads a blob that takes two minutes, with a time limit of 30 seconds for requests
// without progress.
func TestSlowUplink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, s3.Options{Endpoint: "storage.example", Bucket: "mail", Region: "us-east-1", AccessKey: "a", SecretKey: "s", Transport: slowLink{}, Retries: 1})
		put(t, s, make([]byte, 8<<20-1))
	})
}

func TestEmptyPageOfGateway(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("ETag", `"5f3c2a10-0"`)
	}))
	defer gateway.Close()
	s := open(t, s3.Options{
		Endpoint: gateway.Listener.Addr().String(), Insecure: true, PathStyle: true,
		Bucket: "mail", Region: "us-east-1", AccessKey: "key", SecretKey: "secret", Retries: 1,
	})
	if _, err := s.Put(t.Context(), blob.ID{1}, strings.NewReader("mail")); err == nil {
		t.Error("the mail counts as stored")
	}
}
