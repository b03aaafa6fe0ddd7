package proxy

import (
	"testing"

	"github.com/starling-mail/starling/internal/config"
)

// twoBackends returns a Proxy whose first backend has the users of a.example, and these keys.
func twoBackends(t *testing.T, keys string) *Proxy {
	c, err := config.Parse("", []byte(`
		proxy.local = ["root@a.example"]
		upstream = [
			{ name = "a", address = "a", users = ["*@a.example"], `+keys+` },
			{ name = "b", address = "b", users = ["*@b.example", "ann*"] },
		]`))
	must(t, err)
	return New(Options{Config: func() *config.Config { return c }, Names: names(t)})
}

func TestBackendOfMasterLogin(t *testing.T) {
	with, without := twoBackends(t, "identities = true"), twoBackends(t, "identities = false")
	backendOf := func(p *Proxy, name string) string {
		if u := p.UpstreamOf(name); u != nil {
			return u.Name
		}
		return "local"
	}
	for name, want := range map[string][2]string{
		"bob@a.example*master":           {"a", "local"},
		"ann@a.example*master":           {"a", "b"},
		"bob@a.example*master@b.example": {"a", "b"},
		"bob@b.example*master":           {"local", "local"},
		"root@a.example*master":          {"local", "local"},
		"x*y@b.example":                  {"b", "b"},
	} {
		if got := [2]string{backendOf(with, name), backendOf(without, name)}; got != want {
			t.Errorf("%s, with and without identities: %v, want %v", name, got, want)
		}
	}
}

func TestMayBeSameAccount(t *testing.T) {
	p := twoBackends(t, "identities = true")
	for other, want := range map[string]bool{
		"ann": true, "ann*master": true, "ann@a.example*master": true,
		"ann@a.example": false, "ann@b.example": false, "anna": false, "bob@a.example": false,
	} {
		if got := p.MayBeSameAccount("ann@a.example", other); got != want {
			t.Errorf("%s: %t", other, got)
		}
	}
}
