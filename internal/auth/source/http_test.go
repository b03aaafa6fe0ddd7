package source

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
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
			io.WriteString(w, `{"success": true}`)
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
		io.WriteString(w, `{"success": true}`)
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

// answersWith200 has the errors of a login and of a lookup for each body.
var answersWith200 = map[string][2]error{
	`{"success": true}`:                  {},
	"\ufeff" + `{"id":1,"success":true}`: {},
	`{"success": false}`:                 {ErrRefused, errLookupFailed},
	``:                                   {errNoSuccess, errNoSuccess},
	`<h1>Back in an hour</h1>`:           {errNoSuccess, errNoSuccess},
	`{"success": false, "n": 1e999}`:     {ErrRefused, errLookupFailed},
	`{"success": "true"}`:                {errNoSuccess, errNoSuccess},
	`{"Success": true}`:                  {errNoSuccess, errNoSuccess},
	`{"data": {"success": true}}`:        {errNoSuccess, errNoSuccess},
	`{"success": true}Fatal error`:       {errNoSuccess, errNoSuccess},
	`{"success": true`:                   {errNoSuccess, errNoSuccess},
	`true`:                               {errNoSuccess, errNoSuccess},
	`null`:                               {errNoSuccess, errNoSuccess},
}

func TestHTTPNeedsExplicitSuccess(t *testing.T) {
	for body, want := range answersWith200 {
		h := NewHTTP(HTTPOptions{URL: "http://127.0.0.1/", LookupURL: "http://127.0.0.1/"})
		h.client.Transport = roundTrip(func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
		})
		_, login := h.Verify(t.Context(), Login{User: "alice", Password: "secret"})
		_, lookup := h.Lookup(t.Context(), "alice")
		if got := [2]error{login, lookup}; got != want {
			t.Errorf("%q: %v, want %v", body, got, want)
		}
	}
}

// TestHTTPAnswerHoldsForOneAddress: the service may decide by the address, so no cache may admit another.
func TestHTTPAnswerHoldsForOneAddress(t *testing.T) {
	h := NewHTTP(HTTPOptions{URL: "http://127.0.0.1/", LookupURL: "http://127.0.0.1/"})
	h.client.Transport = roundTrip(func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`{"success": true}`))}, nil
	})
	for password, want := range map[string][]netip.Prefix{"secret": {netip.MustParsePrefix("192.0.2.1/32")}, "": nil} {
		e, err := h.Find(t.Context(), Login{User: "alice", Password: password, Remote: netip.MustParseAddr("192.0.2.1")})
		if err != nil || !slices.Equal(e.From, want) {
			t.Errorf("password %q: got the networks %v, want %v; %v", password, e.From, want, err)
		}
	}
}

func FuzzParseSuccess(f *testing.F) {
	for body := range answersWith200 {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		success, err := parseSuccess([]byte(body))
		if success && (err != nil || !strings.Contains(body, "true")) {
			t.Errorf("a success, with error %v", err)
		}
	})
}
