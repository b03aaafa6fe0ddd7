//go:build unix

package proxy

import (
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestAPIAppPasswordsForDovecot: a program issues and revokes the app passwords of a backend's user.
func TestAPIAppPasswordsForDovecot(t *testing.T) {
	e2e.Need(t, "doveadm")
	t.Parallel()
	api := e2e.NewAPI(t)
	s := startBridgedSiteWith(t, "result_success = continue", false, node.Settings{"api": api.Settings()})
	ada := api.Must(t, "POST", "", `{"name": "ada@example.org"}`)
	if !ada.OnBackend {
		t.Errorf("got %+v, want an account on a backend", ada)
	}
	for _, part := range []string{"/app-passwords/phone", ""} {
		password := api.Must(t, "POST", ada.Route("/app-passwords"), `{"name": "phone"}`).Password
		e2e.Must(t, s.logIn(ada.Name, password))
		api.Must(t, "DELETE", ada.Route(part), "")
		if s.logIn(ada.Name, password) == nil {
			t.Errorf("the password works after DELETE %s", ada.Route(part))
		}
	}
}
