package s3

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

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

// openWithRole opens a mock of a bucket, with the credentials of a mock of the metadata service.
func openWithRole(t *testing.T, metadata, bucket http.HandlerFunc) (*Store, error) {
	for _, variable := range os.Environ() { // some would send package minio to other services
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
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
