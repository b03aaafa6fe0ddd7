package proxy

import (
	"errors"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/base/secret"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestNewMasterPasswordAndOldAccount reloads with a new password and other keys, and lets the
// credentials of an open account log in to a server that rejects everything.
func TestNewMasterPasswordAndOldAccount(t *testing.T) {
	const address = "127.0.0.1:1"
	const single, pool = `address = "127.0.0.1:1"`, `servers = ["127.0.0.1:1", "127.0.0.1:2"]`
	for name, c := range map[string]struct {
		before, after string
		getsNew       bool
	}{
		"nothing else":           {single, single, true},
		"a timeout":              {single, single + `, login_timeout = "9s"`, true},
		"another host":           {single, `address = "127.0.0.1:2"`, false},
		"another style":          {single, single + `, master_style = "separator"`, false},
		"relay to another host":  {single + `, mode = "relay"`, `address = "127.0.0.1:2", mode = "relay"`, false},
		"another server leaves":  {pool, `servers = ["127.0.0.1:1"]`, true},
		"its own server leaves":  {pool, `servers = ["127.0.0.1:2"]`, false},
		"a further server joins": {`servers = ["127.0.0.1:1"]`, pool, true},
	} {
		var current *config.Config
		p := New(Options{Config: func() *config.Config { return current }, Names: names(t)})
		load := func(keys, password string) *config.Upstream {
			next, err := config.Parse("", []byte(`auth.default_domain = "example.org"
				upstream = [{ name = "mail", users = ["*"], login = "master", master_user = "m", master_password = "`+password+`", `+keys+` }]`))
			must(t, err)
			p.SetMasters(next)
			current = next
			return &next.Upstreams[0]
		}
		old := load(c.before, "old")
		credentials := p.rotatingMaster(old, "ann")
		p.ChangeMasterPassword(t.Context(), load(c.after, "new"))

		var sent []imapclient.Auth
		_ = credentials.Present(t.Context(), address, func(a imapclient.Auth) (secret.Verdict, error) {
			sent = append(sent, a)
			return secret.Rejected, errors.New("no")
		})
		gotOld := slices.ContainsFunc(sent, masterAuth(old, "ann", "old").Equal)
		gotNew := slices.ContainsFunc(sent, masterAuth(old, "ann", "new").Equal)
		if !gotOld || gotNew != c.getsNew {
			t.Errorf("%s: the server gets the old password: %t, and the new one: %t", name, gotOld, gotNew)
		}
	}
}
