package s3_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
	"github.com/starling-mail/starling/mailbox"
)

// TestBadRequest: a status 400 is an outage, whatever its cause.
func TestBadRequest(t *testing.T) {
	for _, c := range []struct {
		code    string
		refused bool // a node that starts does not wait for the end
	}{
		{"ExpiredToken", false},
		{"InvalidToken", false},
		{"TokenRefreshRequired", false},
		{"AuthorizationHeaderMalformed", true},
		{"MissingSecurityHeader", true},
		{"InvalidAccessKeyId", true},
		{"InvalidArgument", false},
		{"InvalidRequest", false},
		{"KMS.DisabledException", false},
		{"RequestTimeout", false},
		{"EntityTooLarge", false},
	} {
		t.Run(c.code, func(t *testing.T) {
			t.Parallel()
			var failing atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				w.Header().Set("X-Amz-Request-Id", "1")
				if failing.Load() {
					w.WriteHeader(http.StatusBadRequest)
					fmt.Fprintf(w, "<Error><Code>%s</Code></Error>", c.code)
				}
			}))
			t.Cleanup(server.Close)
			o := mockOptions(server)
			s := open(t, o)

			failing.Store(true)
			errs := map[string]error{"list": nil}
			_, errs["put"] = s.Put(t.Context(), blob.NewID(), strings.NewReader("mail"))
			_, errs["open"] = s.Open(t.Context(), blob.NewID())
			errs["delete"] = s.Delete(t.Context(), blob.NewID())
			for _, err := range s.List(t.Context()) {
				errs["list"] = err
			}
			_, errs["open the bucket"] = s3.Open(t.Context(), o)
			for request, err := range errs {
				if err == nil || mailbox.KindOf(err) != mailbox.Unavailable || s3.Refused(err) != c.refused {
					t.Errorf("%s: got %v, of kind %v, refused: %t", request, err, mailbox.KindOf(err), s3.Refused(err))
				}
			}
		})
	}
}

// TestIgnoredRange: a server that always sends the whole object must not pass its beginning off as a later part.
func TestIgnoredRange(t *testing.T) {
	t.Parallel()
	const content = "first second"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		io.WriteString(w, content)
	}))
	t.Cleanup(server.Close)
	s := open(t, mockOptions(server))

	p := make([]byte, len("first"))
	n, err := s.ReadRange(t.Context(), blob.NewID(), p, 0)
	if err != nil || string(p[:n]) != "first" {
		t.Errorf("from the beginning: got %q, %v", p[:n], err)
	}
	n, err = s.ReadRange(t.Context(), blob.NewID(), p, int64(len("first ")))
	if err == nil || !strings.Contains(err.Error(), "ignores ranges") {
		t.Errorf("from the middle: got %q, %v", p[:n], err)
	}
}

// mockOptions returns the options for a Store on a mock of S3.
func mockOptions(server *httptest.Server) s3.Options {
	return s3.Options{
		Endpoint: server.Listener.Addr().String(), Insecure: true, PathStyle: true,
		Bucket: "mail", Region: "us-east-1", AccessKey: "key", SecretKey: "secret",
		Retries: 1,
	}
}
