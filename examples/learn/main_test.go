package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// TestLearner: only messages that a user has moved are learned, and only events of the webhook are
// accepted.
func TestLearner(t *testing.T) {
	var lessons []string
	rspamd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { lessons = append(lessons, r.URL.Path) }))
	defer rspamd.Close()
	l := &learner{"secret", rspamd.URL, func(_ context.Context, e event) ([][]byte, error) {
		return [][]byte{[]byte("Subject: a\r\n\r\n"), []byte("X-Spam: Yes\r\n\r\n"), []byte("X-Spam-Flag: YES\r\n\r\n")}, nil
	}}
	for _, c := range []struct {
		token, mailbox, more string
		want                 []string
	}{
		{"secret", "Junk", "", []string{"/learnspam"}},
		{"secret", "Unwanted", `, "special_use": ["\\Junk"]`, []string{"/learnspam"}},
		{"secret", "INBOX", "", []string{"/learnham", "/learnham"}},
		{"secret", "Shop", `, "message": {"arrived": true}`, nil},
		{"secret", "Trash", "", nil},
		{"secret", "Bin", `, "special_use": ["\\Trash"]`, nil},
		{"", "Junk", "", nil},
	} {
		lessons = nil
		r := httptest.NewRequestWithContext(t.Context(), "POST", "/", strings.NewReader(`{"user": "a", "mailbox": "`+c.mailbox+`", "added": "1:2"`+c.more+`}`))
		r.Header.Set("Authorization", c.token)
		w := httptest.NewRecorder()
		l.ServeHTTP(w, r)
		if !slices.Equal(lessons, c.want) || (w.Code == http.StatusOK) != (c.token != "") {
			t.Errorf("%s: status %d, lessons %q, want %q", c.mailbox, w.Code, lessons, c.want)
		}
	}
}

// TestNotLearned plays the answers of Rspamd 3.4. It has the same status for a message that it
// skips, and for all messages if it has no Redis.
func TestNotLearned(t *testing.T) {
	for _, c := range []struct {
		status    int
		statfiles string
		fails     bool
	}{
		{http.StatusAlreadyReported, "", false},
		{http.StatusNoContent, `{"symbol": "BAYES_SPAM", "type": "redis"}`, false},
		{http.StatusNoContent, "", true},
		{http.StatusInternalServerError, "", true},
	} {
		rspamd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/stat" {
				io.WriteString(w, `{"learned": 0, "statfiles": [`+c.statfiles+`]}`)
			} else {
				w.WriteHeader(c.status)
			}
		}))
		defer rspamd.Close()
		if err := (&learner{rspamd: rspamd.URL}).teach(t.Context(), "/learnspam", nil); (err != nil) != c.fails {
			t.Errorf("status %d with statistics [%s]: %v", c.status, c.statfiles, err)
		}
	}
}
