package auth

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// brokenDirectory is a store that is down.
type brokenDirectory struct{}

func (brokenDirectory) User(context.Context, string) (mailbox.User, error) {
	return mailbox.User{}, &mailbox.Error{Kind: mailbox.Unavailable}
}

// bridgeTo returns an Options.Bridge that gives all users of the backends the same bridge.
func bridgeTo(backends Upstreams, bridge Bridge) func(name string) Bridge {
	return func(name string) Bridge {
		if backends.Serves(name) {
			return bridge
		}
		return NoBridge
	}
}

func TestBridgedLogin(t *testing.T) {
	const ada, own = "ada@far.example", "own password"
	const noAppPassword = "uses OAuth, and does not accept the account's own password"
	const wrongAppPassword = "wrong user name or app password: this server uses OAuth, and accepts only"
	up, store := &fakeUpstreams{account: mailbox.NewAccountID()}, &fakeStore{users: map[string]mailbox.User{}}
	o := Options{Users: store, Names: newTestNames(t), Hasher: newTestHasher(t), Upstreams: up, Bridge: bridgeTo(up, OAuthBridge), AdminLogin: true,
		Throttle: ThrottleOptions{Disabled: true}}
	a, accounts := New(o), NewService(store, o.Names, o.Hasher)
	for _, u := range []NewUser{{Name: ada, Aliases: []string{"alias@far.example", "near@example.org"}}, {Name: "bob@far.example"}, {Name: "root", Admin: true}} {
		u.Password = own
		if _, err := accounts.Add(t.Context(), u); err != nil {
			t.Fatal(err)
		}
	}
	issue := func(p mailbox.AppPassword) string {
		var password string
		password, p.Hash = OAuthBridge.NewPassword()
		if _, err := accounts.AddAppPassword(t.Context(), ada, p); err != nil {
			t.Fatal(err)
		}
		return password
	}
	earlier, err := accounts.AddAppPassword(t.Context(), ada, mailbox.AppPassword{Name: "of the local account"})
	if err != nil {
		t.Fatal(err)
	}
	phone := issue(mailbox.AppPassword{Name: "phone"})
	printer := issue(mailbox.AppPassword{Name: "printer", Protocols: []string{ProtocolSMTP}})
	office := issue(mailbox.AppPassword{Name: "office", From: []netip.Prefix{netip.MustParsePrefix("203.0.113.0/24")}})
	guessed, _ := AppPasswordFrom("a guess")

	for name, c := range map[string]struct {
		Credentials
		text string // for the client
	}{
		"the local password":              {Credentials{User: ada, Password: own}, noAppPassword},
		"an unknown user's":               {Credentials{User: "nobody@far.example", Password: own}, noAppPassword},
		"no password":                     {Credentials{User: ada}, noAppPassword},
		"a lost character":                {Credentials{User: ada, Password: phone[1:]}, wrongAppPassword},
		"a digit for a letter":            {Credentials{User: ada, Password: "1" + phone[1:]}, wrongAppPassword},
		"a long password of the provider": {Credentials{User: ada, Password: "Correct.Horse.Battery"}, noAppPassword},
		"a guess":                         {Credentials{User: ada, Password: guessed}, wrongAppPassword},
		"a guess for an unknown user":     {Credentials{User: "nobody@far.example", Password: guessed}, wrongAppPassword},
		"one of the local account":        {Credentials{User: ada, Password: earlier}, wrongAppPassword},
		"another user's":                  {Credentials{User: "bob@far.example", Password: phone}, wrongAppPassword},
		"an alias on the upstream":        {Credentials{User: "alias@far.example", Password: phone}, wrongAppPassword},
		"another protocol":                {Credentials{User: ada, Password: printer, Protocol: ProtocolPOP3}, wrongAppPassword},
		"another address":                 {Credentials{User: ada, Password: office}, wrongAppPassword},
		"a local alias":                   {Credentials{User: "near@example.org", Password: phone}, ErrCredentials.Error()},
		"a local alias, own password":     {Credentials{User: "near@example.org", Password: own}, ErrCredentials.Error()},
		"an administrator's authzid":      {Credentials{User: "root", Identity: ada, Password: own}, "not allowed"},
		"an administrator's separator":    {Credentials{User: ada + "*root", Password: own}, ""},
	} {
		_, err := a.Authenticate(t.Context(), testRemote, c.Credentials)
		if err == nil || !strings.Contains(err.Error(), c.text) || len(up.asked) != 0 {
			t.Fatalf("%s: %v; the upstream was asked %d times", name, err, len(up.asked))
		}
	}

	u, err := a.Authenticate(t.Context(), testRemote, Credentials{User: "Ada@far.example", Password: phone})
	if err != nil || !u.Bridged() || u.Account != up.account || !up.asked[0].AppPasswordVerified() || up.asked[0].Password != "" {
		t.Errorf("%+v, %v", u, err)
	}
	u, _ = a.Authenticate(t.Context(), testRemote, Credentials{User: ada, Token: phone, Mechanism: XOAuth2})
	if u.Bridged() || up.asked[1].AppPasswordVerified() {
		t.Error("a token counts as an app password")
	}

	failed := a.counters.failed.Load()
	up.err = &mailbox.Error{Kind: mailbox.NoPerm, Code: "ALERT", Text: "the OAuth grant was revoked"}
	_, err = a.tryPassword(t.Context(), testRemote, ada, phone)
	if err != up.err || a.counters.failed.Load() != failed || a.counters.disabled.Load() != 1 {
		t.Errorf("a revoked grant: %v", err)
	}
	withoutUpstream := o
	withoutUpstream.Upstreams, withoutUpstream.Bridge = nil, nil
	if _, err := New(withoutUpstream).tryPassword(t.Context(), testRemote, ada, phone); err != errNoOAuthBridge {
		t.Errorf("without the upstream: %v", err)
	}
	if err := accounts.Disable(t.Context(), ada); err != nil {
		t.Fatal(err)
	}
	if _, err := a.tryPassword(t.Context(), testRemote, ada, phone); !errors.Is(err, ErrDisabled) {
		t.Errorf("a disabled user: %v", err)
	}
	o.Users = brokenDirectory{}
	if _, err := New(o).tryPassword(t.Context(), testRemote, ada, phone); mailbox.KindOf(err) != mailbox.Unavailable {
		t.Errorf("without the store: %v", err)
	}
}

// TestResemblance: a password with up to two slips gets the advice for a wrong app password.
func TestResemblance(t *testing.T) {
	letters := func(n int) string { return strings.Repeat("m", n) }
	for password, want := range map[string]bool{
		letters(17):           false,
		letters(18):           true,
		letters(22):           true,
		letters(23):           false,
		letters(16) + "-az09": true,
		letters(19) + "/":     false,
		letters(19) + ":":     false,
		letters(19) + "`":     false,
		letters(19) + "{":     false,
	} {
		if got := resemblesAppPassword(password); got != want {
			t.Errorf("%q: got %v, want %v", password, got, want)
		}
	}
}

func TestOnlyBridged(t *testing.T) {
	oauth := mailbox.AppPassword{Hash: oauthMark + "0123"}
	master := mailbox.AppPassword{Hash: masterMark + "0123"}
	local := mailbox.AppPassword{Hash: "0123"}
	for _, c := range []struct {
		passwords []mailbox.AppPassword
		own       string
		hasSource bool
		want      bool
	}{
		{want: false},
		{passwords: []mailbox.AppPassword{oauth}, want: true},
		{passwords: []mailbox.AppPassword{oauth}, hasSource: true, want: true},
		{passwords: []mailbox.AppPassword{oauth, local}, want: false},
		{passwords: []mailbox.AppPassword{oauth}, own: reference, want: false},
		{passwords: []mailbox.AppPassword{master}, want: true},
		{passwords: []mailbox.AppPassword{master}, hasSource: true, want: false},
		{passwords: []mailbox.AppPassword{master}, own: reference, want: false},
	} {
		u := mailbox.User{AppPasswords: c.passwords, Password: c.own}
		if got := OnlyBridged(u, c.hasSource); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
