package auth

import (
	"reflect"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestLoginValue compares the whole result of each kind of login, also when it comes from the cache.
func TestLoginValue(t *testing.T) {
	s := newTestServer(t, func(o *Options) { o.AdminLogin = true })
	succeed(t, second(s.Add(t.Context(), NewUser{Name: "root", Password: "master", Admin: true})))
	phone, err := s.AddAppPassword(t.Context(), "root", mailbox.AppPassword{Name: "phone"})
	succeed(t, err)
	alice := s.store.users["alice@example.org"]
	root := s.store.users["root@example.org"]

	own := Login{Name: alice.Name, Account: alice.Account, Aliases: alice.Aliases, Method: ByPassword, Hash: alice.Password}
	byAlias := own
	byAlias.UsedAliases = []string{"al@example.org"}
	byCertificate := own
	byCertificate.Method = ByCertificate
	byAgent := byAlias
	byAgent.Agent = &Agent{Name: root.Name, Account: root.Account}
	byAgent.Hash = root.Password
	admin := Login{Name: root.Name, Account: root.Account, Admin: true, Method: ByPassword, Hash: root.Password}
	app := &root.AppPasswords[0]
	byApp := Login{Name: root.Name, Account: root.Account, Method: ByAppPassword, Hash: app.Hash, AppPassword: app}

	for name, c := range map[string]struct {
		sent Credentials
		want Login
	}{
		"own name":          {Credentials{User: "Alice", Password: "secret"}, own},
		"alias":             {Credentials{User: "AL", Password: "secret"}, byAlias},
		"alias as identity": {Credentials{User: "alice", Identity: "Al", Password: "secret"}, byAlias},
		"certificate":       {Credentials{User: "alice", Proof: &Proof{certified: true}}, byCertificate},
		"agent":             {Credentials{User: "root", Identity: "al", Password: "master"}, byAgent},
		"agent in the name": {Credentials{User: "al*root", Password: "master"}, byAgent},
		"administrator":     {Credentials{User: "root", Password: "master"}, admin},
		"app password":      {Credentials{User: "root", Password: phone}, byApp},
	} {
		for range 2 {
			got, err := s.Authenticate(t.Context(), testRemote, c.sent)
			if err != nil || !reflect.DeepEqual(got, c.want) || got.Bridged() {
				t.Errorf("%s: got %+v, %v; want %+v", name, got, err, c.want)
			}
		}
	}
}
