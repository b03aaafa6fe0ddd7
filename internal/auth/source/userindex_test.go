package source

import (
	"errors"
	"net/netip"
	"reflect"
	"testing"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// TestPackedUsersAreComplete: a field that is lost here could be a restriction of the user's logins.
func TestPackedUsersAreComplete(t *testing.T) {
	networks := []netip.Prefix{{}, netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/32")}
	full := auth.ListedUser{
		Name:         "alice",
		Secret:       auth.Secret{Hash: "hash", Password: "not UTF-8: \xff"},
		Aliases:      []string{"al"},
		Quota:        &mailbox.QuotaLimits{},
		Admin:        new(true),
		Disabled:     new(false),
		Restrictions: auth.Restrictions{NoLogin: true, From: networks, AnyPassword: true},
		Place:        auth.Place{Host: "h", Port: "1", TLS: "none", AnyCertificate: true, User: "u", Master: "m", Password: "p", Elsewhere: true},
		Fields:       [][2]string{{"user", "alicia"}},
		Barred:       true,
		NullPassword: true,
		Fault:        errors.New("a fault"),
	}
	for field, value := range reflect.ValueOf(full).Fields() {
		if value.IsZero() && field.Name != "Account" { // only imports have an account
			t.Errorf("the test sets no %s", field.Name)
		}
	}
	x := newUserIndex(testNames(t))
	for _, want := range []auth.ListedUser{full, {Name: "bob"}} {
		got, err := x.pack(want).unpack()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}
}
