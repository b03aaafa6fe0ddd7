package s3_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/blob/s3"
)

func TestChangeKeys(t *testing.T) {
	own := start(t)
	defer own.Close()
	s := open(t, s3.Options{Endpoint: own.Endpoint, Bucket: own.Bucket, AccessKey: own.AccessKey, SecretKey: own.SecretKey,
		Insecure: true, Region: "us-east-1", PartSize: 5 << 20})
	id := put(t, s, []byte("mail"))
	atServer := func(key string) {
		own.Stop()
		own.SecretKey = key
		if err := own.Run(); err != nil {
			t.Fatal(err)
		}
	}

	atServer("server first")
	outcome := s.ChangeKeys(t.Context(), own.AccessKey, "server first")
	if err := outcome(); err != nil {
		t.Fatal(err)
	}
	for key, request := range map[string]func(){
		"key to put":       func() { put(t, s, []byte("mail")) },
		"key to put parts": func() { put(t, s, make([]byte, 6<<20)) },
		"key to read": func() {
			if err := s.Probe(t.Context(), id); err != nil {
				t.Error(err)
			}
		},
	} {
		outcome := s.ChangeKeys(t.Context(), own.AccessKey, key)
		request()
		if err := outcome(); !s3.Refused(err) {
			t.Errorf("%s, before the server's change: %v", key, err)
		}
		atServer(key)
		request()
		if err := outcome(); err != nil {
			t.Errorf("%s, after the server's change: %v", key, err)
		}
	}
}

// TestKeysMustRead: with keys that can only write, large messages would be unreadable.
func TestKeysMustRead(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"1"`)
		w.Header().Set("Last-Modified", "Fri, 01 Jan 2027 00:00:00 GMT")
		if r.Method == http.MethodGet && strings.Contains(r.Header.Get("Authorization"), "writer") {
			w.WriteHeader(http.StatusForbidden)
			io.WriteString(w, "<Error><Code>AccessDenied</Code></Error>")
		}
	}))
	defer server.Close()
	s := open(t, mockOptions(server))
	for key, works := range map[string]bool{"writer": false, "all": true} {
		if err := s.ChangeKeys(t.Context(), key, "secret")(); (err == nil) != works {
			t.Errorf("%s: %v", key, err)
		}
	}
}
