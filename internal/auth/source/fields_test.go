package source

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// TestColumns: a query's columns rename and restrict a user of a backend, also for one protocol.
func TestColumns(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users.db")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for columns, want := range map[string]struct {
		name     string
		verified bool
		err      error
	}{
		"'bob@example.net' AS user":                    {name: "bob@example.net"},
		"'bob' AS username":                            {name: "bob@example.org"},
		"'bob' AS username, 'example.net' AS domain":   {name: "bob@example.net"},
		"NULL AS user, '{PLAIN}secret' AS password":    {verified: true},
		"'{PLAIN}other' AS password":                   {err: auth.ErrCredentials},
		"'{PLAIN}secret' AS password, 1 AS nopassword": {err: errEntry},
		"NULL AS password":                             {err: auth.ErrCredentials},
		"NULL AS password, 'Y' AS nopassword":          {},
		"{protocol} = 'pop3' AS nologin":               {err: auth.ErrDisabled},
		"{protocol} = 'imap' AS nologin, 1 AS hostip":  {},
		"'bob' AS login_user":                          {err: errEntry},
	} {
		s := placeSource(newSQL(t, "sqlite:"+file, "SELECT "+columns+" WHERE {local} = 'ada'"))
		s.Locate(t.Context(), Login{User: "ada@example.org", Password: "secret"}, false) // the answer for IMAP must not count
		got, err := s.Locate(t.Context(), Login{User: "ada@example.org", Password: "secret", Protocol: auth.ProtocolPOP3}, false)
		if name := append(got.Names, "")[0]; name != want.name || got.Verified != want.verified || !errors.Is(err, want.err) {
			t.Errorf("%s: %q, verified: %v, %v", columns, name, got.Verified, err)
		}
	}
	if got := newSQL(t, "sqlite:"+file, "SELECT 1 AS hostip, 2 AS host WHERE {user}").Ignored(); !slices.Equal(got, []string{"hostip"}) {
		t.Errorf("ignored: %q", got)
	}
}

// TestNginxThatOnlyRoutes: a service admits only the local users whose passwords it verifies.
func TestNginxThatOnlyRoutes(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Auth-Status", "OK")
		if r.Header.Get("Auth-User") == "ada@example.org" && r.Header.Get("Auth-Pass") != "secret" {
			w.Header().Set("Auth-Status", "Invalid login or password")
		}
	}))
	defer srv.Close()
	_, _, _, store := newTestSet(t, nil)
	s := NewSet(Options{Sources: []*Source{placeSource(NewNginx(NginxOptions{URL: srv.URL}))}, Accounts: store, Names: testNames(t)})
	defer s.Close()
	if _, err := s.Verify(t.Context(), netip.Addr{}, "ada@example.org", "secret"); err != nil {
		t.Error(err)
	}
	if _, err := s.Verify(t.Context(), netip.Addr{}, "stranger@example.org", "anything"); mailbox.KindOf(err) != mailbox.NonExistent || slices.Contains(store.names(), "stranger@example.org") {
		t.Errorf("%v; accounts: %q", err, store.names())
	}
}
