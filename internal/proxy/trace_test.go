package proxy

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

func TestAddAccount(t *testing.T) {
	const ada, ally = "ada@example.org", "ally@example.org"
	stripping := start(t, "address = 'home'\nstrip_domain = true", nil)
	renaming := start(t, "", passwdFile(t, "ada: | host=192.0.2.1\nally: | host=192.0.2.1 user="+ada+"\n"))
	local := start(t, "address = 'home'", nil)
	local.o.Config().Upstreams[0].Users = []string{"*@far.example"}
	for name, c := range map[string]struct {
		proxy        *testProxy
		given, names []string
		account      string
	}{
		"another name on the server": {stripping, []string{ada}, []string{ada}, "ada"},
		"renamed by the lookup":      {renaming, []string{ally}, []string{ally, ada}, ada},
		"unknown to the lookup":      {renaming, []string{"bob@example.org"}, []string{"bob@example.org"}, "bob@example.org"},
		"a local user":               {local, []string{ada}, []string{ada}, ""},
		"only an address":            {stripping, nil, nil, ""},
	} {
		spec := tracing.Spec{Names: c.given}
		c.proxy.AddAccount(t.Context(), &spec)
		if !slices.Equal(spec.Names, c.names) || spec.Account.Name != c.account || (spec.Account.Upstream == "mail") != (c.account != "") {
			t.Errorf("%s: %+v", name, spec)
		}
	}
}
