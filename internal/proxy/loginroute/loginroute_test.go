package loginroute

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

func resolve(r Rules, c Client, lookUp func(*Account)) (*Account, error) {
	a, err := r.Begin(c)
	if err != nil {
		return nil, err
	}
	if lookUp != nil {
		lookUp(a)
	}
	return a, a.Complete()
}

func TestNames(t *testing.T) {
	for _, c := range []struct {
		rules                Rules
		client               Client
		loginName, storeName string
	}{
		{Rules{}, Client{Name: "ada@x", Written: "Ada@X"}, "Ada@x", "Ada@x"},
		{Rules{StripDomain: true}, Client{Name: "ada@x"}, "ada", "ada"},
		{Rules{StripDomain: true, ManyServers: true}, Client{Name: "ada@x"}, "ada", "ada@x"},
		{Rules{StripDomain: true, MasterSeparator: "*"}, Client{Name: "ada@x*root@x"}, "ada*root", "ada*root"},
		{Rules{Identities: true}, Client{Name: "ada", Identity: "bob"}, "bob", "bob"},
		{Rules{}, Client{Name: "ada", Identity: "ada"}, "ada", "ada"},
	} {
		a, err := resolve(c.rules, c.client, nil)
		if err != nil || a.LoginName != c.loginName || a.StoreName != c.storeName {
			t.Errorf("%s with %+v: %+v, error %v", c.client.Name, c.rules, a, err)
		}
	}
}

func TestInvalidLogins(t *testing.T) {
	rules := Rules{StripDomain: true, Identities: true}
	for what, client := range map[string]Client{
		"no name":             {Name: "@x"},
		"no name of a user":   {Name: "ada", Identity: "@x"},
		"no name of an agent": {Name: "@x", Identity: "bob"},
		"unknown mechanism":   {Name: "ada", Mechanism: "X"},
		"an agent's token":    {Name: "ada", Identity: "bob", Mechanism: xoauth2},
	} {
		if _, err := resolve(rules, client, nil); err != ErrInvalid {
			t.Errorf("%s: error %v", what, err)
		}
	}
	if _, err := resolve(Rules{}, Client{Name: "ada", Identity: "bob"}, nil); mailbox.KindOf(err) != mailbox.NoPerm {
		t.Errorf("an identity without permission: error %v", err)
	}
}

// TestVerifiedByLookup: the lookup's word replaces the server's only for the user's own password,
// and only if there are other credentials for the server.
func TestVerifiedByLookup(t *testing.T) {
	fromLookup := func(name string) imapclient.Auth { return imapclient.Password(name, "shared") }
	for what, c := range map[string]struct {
		identity string
		auth     func(string) imapclient.Auth
		want     bool
	}{
		"own password":   {"", fromLookup, true},
		"no credentials": {"", nil, false},
		"agent":          {"bob", fromLookup, false},
	} {
		a, err := resolve(Rules{Identities: true}, Client{Name: "ada", Identity: c.identity}, func(a *Account) {
			a.Verified, a.LookupAuth = true, c.auth
		})
		if err != nil || a.Login().Verified != c.want {
			t.Errorf("%s: verified is %t, error %v", what, !c.want, err)
		}
	}
}

type testRoute struct {
	server string
	log    *[]string
}

func (r testRoute) SameAs(other testRoute) bool { return r.server == other.server }
func (r testRoute) Release()                    { *r.log = append(*r.log, "release "+r.server) }

func TestFollow(t *testing.T) {
	down, refused := errors.New("down"), errors.New("refused")
	results := map[string]error{"down": down, "down too": down, "refusing": refused, "left": ErrMoved}
	for _, c := range []struct {
		servers []string // the answers of the lookup; the last one is repeated
		want    []string
		err     error
	}{
		{[]string{"up"}, []string{"up false"}, nil},
		{[]string{"refusing", "up"}, []string{"refusing false"}, refused},
		{[]string{"down", "up"}, []string{"down false", "up true"}, nil},
		{[]string{"down"}, []string{"down false", "down true", "release down"}, down},
		{[]string{"down", "down too", "up"}, []string{"down false", "down too true"}, down},
		{[]string{"left", "up"}, []string{"left false", "up false"}, nil},
		{[]string{"left"}, slices.Repeat([]string{"left false"}, maxRoutes), nil},
	} {
		var log []string
		asked := 0
		route, err := Router[testRoute]{
			Find: func(fresh bool) (testRoute, error) {
				server := c.servers[min(asked, len(c.servers)-1)]
				asked++
				log = append(log, fmt.Sprint(server, " ", fresh))
				return testRoute{server, &log}, nil
			},
			Connect:      func(r testRoute) error { return results[r.server] },
			MayHaveMoved: func(_ testRoute, err error) bool { return err == down },
		}.Follow()
		if len(log) == maxRoutes && mailbox.KindOf(err) == mailbox.Unavailable {
			err = nil
		} else if (err == nil) != (route.server == "up") {
			t.Errorf("%q: route %q, error %v", c.servers, route.server, err)
		}
		if !slices.Equal(log, c.want) || err != c.err {
			t.Errorf("%q: steps %q, error %v", c.servers, log, err)
		}
	}
}
