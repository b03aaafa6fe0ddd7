package tokenfile

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
)

// TestForget: a token is kept until it expires or is forgotten.
func TestForget(t *testing.T) {
	var issued atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token": "t%d", "token_type": "Bearer", "expires_in": 3600}`, issued.Add(1))
	}))
	defer provider.Close()
	path := filepath.Join(t.TempDir(), "token.json")
	err := os.WriteFile(path, fmt.Appendf(nil, `{"token_url": %q, "client_id": "a", "client_secret": "b"}`, provider.URL), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{"t1", "t1", "t2"} {
		if i == 2 && !f.Forget("ada") {
			t.Error("no new token is expected")
		}
		got, err := f.Token(t.Context(), "ada")
		if err != nil || got != want {
			t.Errorf("%q, %v; want %q", got, err, want)
		}
	}
}
