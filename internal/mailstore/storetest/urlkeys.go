package storetest

import (
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// testURLKeys: URLAUTH, RFC 4467 §2.2.
func testURLKeys(f *fixture) {
	a, other := f.account(), f.account()
	replace := func(old, renewed, want string) {
		f.Helper()
		var from []byte
		if old != "" {
			from = []byte(old)
		}
		now, err := f.store.ReplaceURLKeys(f.ctx, a, from, []byte(renewed))
		f.must(err)
		f.equal("keys returned", string(now), want)
		kept, err := f.store.URLKeys(f.ctx, a)
		f.must(err)
		f.equal("keys kept", string(kept), want)
	}
	long := "\x00\xff" + strings.Repeat("k", 50_000)
	replace("", "a", "a")
	replace("", "b", "a") // another node was faster
	replace("x", "b", "a")
	replace("a", long, long)
	none, err := f.store.URLKeys(f.ctx, other)
	f.must(err)
	f.equal("keys of another user", none == nil, true)

	// Keys end with the logins of a user, but not with a new hash of the same password.
	u, err := f.store.AddUser(f.ctx, mailbox.User{Name: "ada", Password: "hash"}, nil)
	f.must(err)
	for _, c := range []struct {
		what   string
		kept   bool
		change func() error
	}{
		{"a new hash", true, func() error { return f.store.RenewPassword(f.ctx, "ada", "hash", "hash2") }},
		{"a new alias", true, func() error {
			return f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{Aliases: &[]string{"alias"}})
		}},
		{"a new password", false, func() error {
			return f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{Password: new("hash3")})
		}},
		{"revoking an app password", false, func() error {
			f.must(f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{AddAppPassword: &mailbox.AppPassword{Name: "phone", Hash: "hash"}}))
			return f.store.UpdateUser(f.ctx, f.accountNamed("ada"), mailbox.UserChange{RemoveAppPassword: new("phone")})
		}},
	} {
		have, err := f.store.URLKeys(f.ctx, u.Account)
		f.must(err)
		_, err = f.store.ReplaceURLKeys(f.ctx, u.Account, have, []byte("a"))
		f.must(err)
		f.must(c.change())
		have, err = f.store.URLKeys(f.ctx, u.Account)
		f.must(err)
		f.equal("keys kept after "+c.what, have != nil, c.kept)
	}

	_, err = f.store.URLKeys(f.ctx, mailbox.NewAccountID())
	f.kind(err, mailbox.NonExistent)
	_, err = f.store.ReplaceURLKeys(f.ctx, mailbox.NewAccountID(), nil, []byte("a"))
	f.kind(err, mailbox.NonExistent)
}
