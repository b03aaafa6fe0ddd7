package s3_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
	"github.com/starling-mail/starling/mailbox"
)

// TestGateway: no answer of a reverse proxy counts as a success, or as a missing blob or bucket.
func TestGateway(t *testing.T) {
	page := "<html><body>" + strings.Repeat("Back soon. ", 10_000) + "</body></html>"
	answer := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			io.WriteString(w, body)
		}
	}
	for name, outage := range map[string]http.HandlerFunc{
		"plain 404": http.NotFound,
		"empty 404": answer(404, ""),
		"HTML 404":  answer(404, page),
		"400":       answer(400, page),
		"405":       answer(405, page),
		"502":       answer(502, page),
		"200":       answer(200, page),
		"static file": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("ETag", `"1"`)
			http.ServeContent(w, r, "index.html", time.Now(), strings.NewReader(page))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := options(t)
			forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: o.Endpoint})
			var down atomic.Bool
			gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if down.Load() {
					outage(w, r)
				} else {
					forward.ServeHTTP(w, r)
				}
			}))
			defer gateway.Close()
			o.Endpoint = gateway.Listener.Addr().String()
			o.Retries = 1
			o.Chunk = 4096
			s := open(t, o)
			id := put(t, s, make([]byte, 50_000))
			opened, err := s.Open(t.Context(), id)
			if err != nil {
				t.Fatal(err)
			}
			defer opened.Close()

			down.Store(true)
			errs := map[string]error{"list": nil}
			_, errs["put"] = s.Put(t.Context(), blob.NewID(), strings.NewReader("mail"))
			_, errs["put in parts"] = s.Put(t.Context(), blob.NewID(), bytes.NewReader(make([]byte, 9<<20)))
			_, errs["open"] = s.Open(t.Context(), id)
			_, errs["read"] = opened.ReadAt(make([]byte, 10), 10_000)
			errs["delete"] = s.Delete(t.Context(), blob.NewID())
			for _, err := range s.List(t.Context()) {
				errs["list"] = err
			}
			if _, err := s3.Open(t.Context(), o); err != nil {
				errs["open the bucket"] = err
			}
			for request, err := range errs {
				if mailbox.KindOf(err) != mailbox.Unavailable {
					t.Errorf("%s: %.200v", request, err)
				}
			}

			down.Store(false)
			if _, err := s.Open(t.Context(), blob.NewID()); mailbox.KindOf(err) != mailbox.NonExistent {
				t.Errorf("a missing blob: %v", err)
			}
		})
	}
}

// TestDeniedObject: only the object store's own answer says that access to a blob is refused.
func TestDeniedObject(t *testing.T) {
	for name, tt := range map[string]struct {
		status int
		body   string
		denied bool
	}{
		"archived":       {http.StatusForbidden, "<Error><Code>InvalidObjectState</Code></Error>", true},
		"access denied":  {http.StatusForbidden, "<Error><Code>AccessDenied</Code></Error>", true},
		"disabled key":   {http.StatusBadRequest, "<Error><Code>KMS.DisabledException</Code></Error>", true},
		"expired token":  {http.StatusBadRequest, "<Error><Code>ExpiredToken</Code></Error>", false},
		"gateway":        {http.StatusForbidden, "<html><body>Forbidden</body></html>", false},
		"internal error": {http.StatusInternalServerError, "<Error><Code>InternalError</Code></Error>", false},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet {
					w.WriteHeader(tt.status)
					io.WriteString(w, tt.body)
				}
			}))
			t.Cleanup(server.Close)
			s := open(t, s3.Options{
				Endpoint: server.Listener.Addr().String(), Insecure: true, PathStyle: true,
				Bucket: "mail", Region: "us-east-1", AccessKey: "key", SecretKey: "secret",
				Retries: 1,
			})

			_, err := s.Open(t.Context(), blob.NewID())
			for _, err := range []error{err, s.Probe(t.Context(), blob.NewID())} {
				if mailbox.KindOf(err) != mailbox.Unavailable || errors.Is(err, blob.ErrRefused) != tt.denied {
					t.Errorf("got %v; want an unavailable blob, denied: %t", err, tt.denied)
				}
			}
		})
	}
}

// TestUploadInPartsLabelledHTML: the content of each answer decides, not its type.
func TestUploadInPartsLabelledHTML(t *testing.T) {
	answers := map[string]string{
		"begin":    "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>",
		"complete": "<CompleteMultipartUploadResult><Bucket>mail</Bucket></CompleteMultipartUploadResult>",
	}
	const wellFormed, malformed = "<html><body>Back soon</body></html>", "<html><br>Back soon</html>"
	const partSize = 5 << 20
	mail := make([]byte, partSize+1)
	for _, outage := range []struct{ step, page string }{
		{"none", ""},
		{"begin", wellFormed}, {"begin", malformed}, {"begin", ""},
		{"part", wellFormed},
		{"complete", wellFormed}, {"complete", malformed}, {"complete", ""},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			var step string
			switch {
			case r.URL.Query().Has("uploads"):
				step = "begin"
			case r.Method == http.MethodPut:
				step = "part"
			case r.Method == http.MethodPost:
				step = "complete"
			}
			w.Header().Set("Content-Type", "text/html; charset=UTF-8")
			w.Header().Set("ETag", `"1"`)
			if step == outage.step {
				io.WriteString(w, outage.page)
			} else {
				io.WriteString(w, answers[step])
			}
		}))
		t.Cleanup(server.Close)
		s := open(t, s3.Options{
			Endpoint: server.Listener.Addr().String(), Insecure: true, PathStyle: true,
			Bucket: "mail", Region: "us-east-1", AccessKey: "key", SecretKey: "secret",
			PartSize: partSize, Retries: 1,
		})
		_, err := s.Put(t.Context(), blob.NewID(), bytes.NewReader(mail))
		if (err == nil) != (outage.step == "none") || err != nil && mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("%+v: %v", outage, err)
		}
	}
}
