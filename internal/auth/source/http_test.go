package source

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
)

// TestHTTP: the service gets the question as JSON, and its status is the answer.
func TestHTTP(t *testing.T) {
	var got question
	mux := http.NewServeMux()
	mux.HandleFunc("POST /login", func(w http.ResponseWriter, r *http.Request) {
		got = question{}
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil || r.Header.Get("Authorization") != "Bearer key" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		switch got.User {
		case "alice":
			if got.Password != `se"cret` {
				w.WriteHeader(http.StatusUnauthorized)
			}
		case "moved":
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("POST /lookup", func(w http.ResponseWriter, r *http.Request) {
		got = question{}
		if err := json.NewDecoder(r.Body).Decode(&got); err != nil || got.User != "alice" {
			w.WriteHeader(http.StatusNotFound)
		}
	})
	mux.HandleFunc("/elsewhere", func(http.ResponseWriter, *http.Request) { t.Error("the password was sent to another URL") })
	srv := httptest.NewServer(mux)
	defer srv.Close()
	h := NewHTTP(HTTPOptions{URL: srv.URL + "/login", LookupURL: srv.URL + "/lookup", Headers: http.Header{"Authorization": {"Bearer key"}}, UserAgent: "test"})
	defer h.Close()

	_, err := h.Verify(t.Context(), Login{User: "alice", Password: `se"cret`, Remote: netip.MustParseAddr("192.0.2.1")})
	if want := (question{"alice", `se"cret`, "192.0.2.1"}); err != nil || got != want {
		t.Errorf("%v, asked %v, want %v", err, got, want)
	}
	_, err = h.Verify(t.Context(), Login{User: "alice", Password: "wrong"})
	wantAnswer(t, "wrong password", "", err, "", ErrRefused)
	for user, want := range map[string]string{"moved": "307", "bob": "503"} {
		_, err := h.Verify(t.Context(), Login{User: user, Password: "secret"})
		if err == nil || errors.Is(err, ErrRefused) || errors.Is(err, auth.ErrCredentials) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %s", user, err, want)
		}
	}
	_, err = h.Lookup(t.Context(), "alice")
	wantAnswer(t, "lookup", "", err, "", nil)
	if got != (question{User: "alice"}) {
		t.Errorf("the service got the question %v, want only the user", got)
	}
	_, err = h.Lookup(t.Context(), "bob")
	wantAnswer(t, "unknown user", "", err, "", ErrUnknown)
	srv.Close()
	for _, address := range []string{srv.URL, "http://host:port"} {
		_, err := NewHTTP(HTTPOptions{URL: address + "/?key=sesame"}).Verify(t.Context(), Login{User: "alice", Password: "secret"})
		if err == nil || strings.Contains(err.Error(), "sesame") {
			t.Errorf("without a service: %v", err)
		}
	}
	_, err = NewHTTP(HTTPOptions{URL: srv.URL}).Lookup(t.Context(), "alice")
	wantAnswer(t, "no lookup URL", "", err, "", ErrNoLookup)
}
