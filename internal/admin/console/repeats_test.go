package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestAnswerNeedsItsLogin: another browser that sends the same form must not get the new password.
func TestAnswerNeedsItsLogin(t *testing.T) {
	s, b := newKeepingSite(t)
	stranger := *b.get(userPath(root)).press("New password")
	stranger.jar = newBrowser(t, s).jar
	shown := b.press("Generate a new password").find(`<code>\w+</code>`)
	if strings.Contains(stranger.press("Generate a new password").raw, shown) {
		t.Error("a browser without a login sees the password")
	}
}

// TestChangeOutlastsRequest: a second click cancels the first request.
func TestChangeOutlastsRequest(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	change := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		if err := r.Context().Err(); err != nil {
			t.Errorf("the change was interrupted: %v", err)
		}
	})
	var m answers
	key := [32]byte{1}
	a, _ := m.begin(key)
	m.record(key, a, change, httptest.NewRequestWithContext(ctx, http.MethodPost, "/do", nil))
}
