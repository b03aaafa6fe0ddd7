package transfer

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestGuests(t *testing.T) {
	users := map[string]string{"leaver@example.org": "cat@example.org"} // by name or alias
	for name := range strings.FieldsSeq("ann@example.org cat@example.org dan@example.org eve@example.org bob@example.net root") {
		users[name] = name
	}
	logins := []Login{
		{Here: "bob@example.net", There: "Robert"},
		{Here: "dan@example.org", There: "daniel@example.org"},
		{Here: "eve@example.org", There: "eve"},
	}
	withDomain := Login{Here: "ann@example.org", There: "ann@example.org"}
	bareThere := Login{Here: "ann@example.org", There: "ann"}
	bare := Login{Here: "root", There: "root"}
	for _, c := range []struct {
		owner              Login
		who, want, refusal string
	}{
		{withDomain, "anyone", "@example.org", ""},
		{bareThere, "authenticated", "@example.org", ""},
		{bare, "authenticated", "anyone", ""},
		{bareThere, "ann", "ann@example.org", ""},
		{bareThere, "ann@example.org", "ann@example.org", ""},

		{withDomain, "Robert", "bob@example.net", ""},
		{withDomain, "robert", "bob@example.net", ""},
		{withDomain, "ROBERT", "", "lacks a domain"},
		{withDomain, "daniel@example.org", "dan@example.org", ""},
		{withDomain, "dan@example.org", "dan@example.org", "another name on the old server"},
		{bareThere, "dan", "dan@example.org", "another name on the old server"},
		{bareThere, "eve@example.org", "eve@example.org", ""},

		{withDomain, "cat@example.org", "cat@example.org", ""},
		{withDomain, "Cat@example.org", "cat@example.org", "spelling"},
		{withDomain, "leaver@example.org", "cat@example.org", "alias"},
		{bareThere, "leaver", "cat@example.org", "alias"},
		{withDomain, "gone@example.org", "", "no such user"},
		{bareThere, "gone", "", "no such user"},

		{withDomain, "cat", "cat@example.org", "lacks a domain"},
		{bareThere, "cat", "cat@example.org", ""},
		{bare, "cat", "", "no such user"},
		{withDomain, "root", "root", ""},
		{bareThere, "root", "root", ""},
	} {
		find := func(_ context.Context, name string) (string, error) { return users[strings.ToLower(name)], nil }
		got, err := Guests{Owner: c.owner, Logins: logins, FindUser: find}.Find(t.Context(), c.who)
		isRefused := got.Refusal != ""
		if err != nil || got.Name != c.want || isRefused != (c.refusal != "") || !strings.Contains(got.Refusal, c.refusal) {
			t.Errorf("%s in the ACL of %v: got %+v, %v; want %q and the refusal %q", c.who, c.owner, got, err, c.want, c.refusal)
		}
	}
}

// TestGuestsDuringOutage: a failure of the store is not taken for a missing user.
func TestGuestsDuringOutage(t *testing.T) {
	outage := errors.New("outage")
	guests := Guests{
		Owner:    Login{Here: "ann@example.org", There: "ann"},
		FindUser: func(context.Context, string) (string, error) { return "", outage },
	}
	for _, who := range []string{"cat", "cat@example.org"} {
		if _, err := guests.Find(t.Context(), who); !errors.Is(err, outage) {
			t.Errorf("%s: %v", who, err)
		}
	}
}
