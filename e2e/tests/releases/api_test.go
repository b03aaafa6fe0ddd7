//go:build unix

package releases

import (
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
)

// TestReleasedNodeServesAPIAccounts: a node of the previous release serves the accounts that a program
// manages through a new node.
func TestReleasedNodeServesAPIAccounts(t *testing.T) {
	t.Parallel()
	api := e2e.NewAPI(t)
	p := e2e.Plan{Repair: "2s", Settings: e2e.OnPostgres(t), Spots: e2e.LoopbackSpots(t, 2)}
	p.Spots[0].Binary = e2e.BuildRelease(t, e2e.PreviousRelease)
	p.Spots[0].Settings = node.Settings{"auth": {"throttle": false}}
	p.Spots[1].Settings = node.Settings{"api": api.Settings()}
	old := p.Start(t)[0]
	admits := func(password string) bool {
		c, err := e2e.TryLogin(old.IMAP, "ann@example.org", password)
		if err == nil {
			c.Close()
		}
		return err == nil
	}

	ann := api.Must(t, "POST", "", `{"name": "ann@example.org", "password": "first", "aliases": ["sales@example.org"], "storage_limit": 100000}`)
	reader := api.Must(t, "POST", ann.Route("/app-passwords"), `{"name": "reader", "protocols": ["imap-read"]}`).Password
	e2e.Within(t, e2e.Soon, "logins with both passwords", func() bool { return admits("first") && admits(reader) })
	e2e.DeliverAt(t, old.LMTP, "sales@example.org", e2e.Mail("hello"))

	api.Must(t, "PUT", ann.Route("/lock"), "")
	e2e.Within(t, e2e.Soon, "the lock", func() bool { return !admits("first") && !admits(reader) })

	api.Must(t, "DELETE", ann.Route(""), "")
	api.Must(t, "POST", "", `{"name": "ann@example.org", "password": "second"}`)
	e2e.Within(t, e2e.Soon, "only the next owner's login", func() bool { return admits("second") && !admits("first") && !admits(reader) })
}
