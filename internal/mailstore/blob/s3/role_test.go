package s3

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// loopbackOnly is a transport that uses no proxy, and reaches no other machine.
type loopbackOnly struct{ transport http.Transport }

func (l *loopbackOnly) RoundTrip(r *http.Request) (*http.Response, error) {
	address, err := netip.ParseAddrPort(r.URL.Host)
	if err != nil || !address.Addr().IsLoopback() {
		return nil, fmt.Errorf("%s is no loopback address", r.URL.Host)
	}
	return l.transport.RoundTrip(r)
}

func clearAWSVariables(t *testing.T) {
	for _, variable := range os.Environ() { // some would send package minio to other services
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
}

// openWithRole opens a mock of a bucket, with the credentials of a mock of the metadata service.
func openWithRole(t *testing.T, metadata, bucket http.HandlerFunc) (*Store, error) {
	clearAWSVariables(t)
	metadataServer := httptest.NewServer(metadata)
	t.Cleanup(metadataServer.Close)
	bucketServer := httptest.NewServer(bucket)
	t.Cleanup(bucketServer.Close)
	o := Options{
		Endpoint: bucketServer.Listener.Addr().String(), Insecure: true, PathStyle: true,
		Bucket: "mail", Region: "eu-west-1", Retries: 1, Transport: new(loopbackOnly),
	}
	return openWithRoleAt(t.Context(), o, metadataServer.URL)
}

// serveRole answers like EC2's metadata service. Its answer to PUT has a body and no ETag.
func serveRole(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Method == http.MethodPut:
		io.WriteString(w, "metadata-token")
	case r.Header.Get("X-Aws-Ec2-Metadata-Token") != "metadata-token":
		w.WriteHeader(http.StatusUnauthorized)
	case strings.HasSuffix(r.URL.Path, "/"):
		io.WriteString(w, "mail-role")
	default:
		const format = `{"Code":"Success","AccessKeyId":"role-key","SecretAccessKey":"secret","Token":"role-token","Expiration":%q}`
		fmt.Fprintf(w, format, time.Now().Add(time.Hour).Format(time.RFC3339))
	}
}

// serveBucket accepts all requests that have the role's credentials.
func serveBucket(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	w.Header().Set("X-Amz-Request-Id", "1")
	hasKey := strings.Contains(r.Header.Get("Authorization"), "role-key")
	if !hasKey || r.Header.Get("X-Amz-Security-Token") != "role-token" {
		w.WriteHeader(http.StatusForbidden)
	}
}

func TestInstanceRole(t *testing.T) {
	s, err := openWithRole(t, serveRole, serveBucket)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Put(t.Context(), blob.NewID(), strings.NewReader("mail")); err != nil {
		t.Error(err)
	}
}

func TestInstanceWithoutRole(t *testing.T) {
	_, err := openWithRole(t, http.NotFound, serveBucket)
	if mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("got %v, want an outage", err)
	}
}

// TestGatewayWithInstanceRole: the answers of the bucket are still verified.
func TestGatewayWithInstanceRole(t *testing.T) {
	gateway := func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>Back soon</html>") }
	s, err := openWithRole(t, serveRole, gateway)
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Put(t.Context(), blob.NewID(), strings.NewReader("mail"))
	if mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("got %v, want an outage", err)
	}
}

// TestTokenThatEndsEarly: only an error that blames the token causes a renewal.
func TestTokenThatEndsEarly(t *testing.T) {
	for code, renews := range map[string]bool{"ExpiredToken": true, "InvalidObjectState": false} {
		var refusing atomic.Bool
		metadata := func(w http.ResponseWriter, r *http.Request) {
			refusing.Store(false)
			serveRole(w, r)
		}
		s, err := openWithRole(t, metadata, func(w http.ResponseWriter, r *http.Request) {
			serveBucket(w, r)
			if refusing.Load() {
				w.WriteHeader(http.StatusBadRequest)
				fmt.Fprintf(w, "<Error><Code>%s</Code><Token-0>%s</Token-0></Error>", code, strings.Repeat("x", 2*maxErrorHead))
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		refusing.Store(true)
		if err := s.Probe(t.Context(), blob.NewID()); response(err).Code != code {
			t.Errorf("got %v, want %s", err, code)
		}
		if _, err := s.Put(t.Context(), blob.NewID(), strings.NewReader("mail")); (err == nil) != renews {
			t.Errorf("after %s: %v", code, err)
		}
	}
}

// inProcess is a transport that calls a handler, and reaches no network.
type inProcess http.HandlerFunc

func (handle inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	handle(w, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return w.Result(), nil
}

// TestFailedRenewal: credentials are used until they expire, and no longer.
func TestFailedRenewal(t *testing.T) {
	clearAWSVariables(t)
	faults := map[string]http.HandlerFunc{
		"fails": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"hangs": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	}
	for name, fault := range faults {
		synctest.Test(t, func(t *testing.T) {
			service := http.HandlerFunc(serveRole) // its credentials last an hour
			var log strings.Builder
			o := Options{Log: zerolog.New(&log), Transport: inProcess(func(w http.ResponseWriter, r *http.Request) { service(w, r) })}
			creds := credentials.New(newRole(o.withDefaults(), "http://127.0.0.1:1"))
			works := func() bool {
				value, err := creds.GetWithContext(nil)
				return err == nil && value.SessionToken == "role-token"
			}
			if !works() {
				t.Fatal("no first credentials")
			}
			service = fault
			time.Sleep(55 * time.Minute)
			began := time.Now()
			first, second := works(), works()
			if !first || !second || time.Since(began) > renewalTimeout || strings.Count(log.String(), "cannot renew") != 1 {
				t.Errorf("the service %s: valid credentials fail, or take %v: %s", name, time.Since(began), &log)
			}
			time.Sleep(6 * time.Minute)
			if works() {
				t.Errorf("the service %s: expired credentials are used", name)
			}
			service = serveRole
			if !works() {
				t.Errorf("the service no longer %s, but there are no credentials", name)
			}
		})
	}
}
