package source

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/starling-mail/starling/internal/auth"
)

// An Entry is a user as a source describes them.
type Entry struct {
	// Names are the user's own names in the source. The account has one of them. If the list is empty,
	// the account has the login name.
	Names []string
	// Disabled means that the user neither logs in nor gets mail.
	Disabled bool
	auth.Restrictions
	// Place is the user's server, for a backend that asks this source.
	Place auth.Place

	fault           error    // why the entry is not usable for logins, although the user gets mail
	charsetError    error    // why the database could not compare the name, which so counts as unknown
	ignored         []string // fields that have no effect
	source          string   // the name of the source; only Set.find sets it
	password        string   // see digest; empty if the source does not show its passwords
	locked          bool     // the stored password is marked so that none is right
	hasPassword     bool     // Find with a password verifies it
	foundByPassword bool     // the query has compared the password, whatever nopassword says
	vouched         bool     // only the query's row, and no stored password, says that the password is right
	mayEcho         bool     // the query has got the password, and may have made the hash from it
	mayOnlyRoute    bool     // Find accepts a password, but has perhaps not verified it
	sameName        bool     // Names has only another spelling of the login name
	portForProtocol bool     // see Location
	remembered      bool     // see Location

	// othersHavePasswords is set with ErrUnknown, unless the source leaves all passwords to a backend.
	othersHavePasswords bool
}

// A Finder is a Backend that knows more about its users than one name.
type Finder interface {
	Backend
	// Find does the work of Verify, or of Lookup if l has no password. But it ignores Disabled and the
	// restrictions of the user, which the caller must check.
	Find(ctx context.Context, l Login) (Entry, error)
}

// find asks any Backend.
func find(ctx context.Context, b Backend, l Login) (e Entry, err error) {
	if f, ok := b.(Finder); ok {
		return f.Find(ctx, l)
	}
	var name string
	if l.Password == "" {
		name, err = b.Lookup(ctx, l.User)
	} else {
		name, err = b.Verify(ctx, l)
	}
	if name != "" {
		e.Names = []string{name}
	}
	return e, err
}

// check returns the error for a local user who may not log in. For a question without a password,
// restrictions of logins do not count.
func (e Entry) check(l Login) error {
	switch {
	case e.Disabled:
		return auth.ErrDisabled
	case e.Place.Elsewhere: // a local account would divide the user's mail
		return fmt.Errorf("%w: the mail is on another server (host %q), but no [[upstream]] has this user", errEntry, e.Place.Host)
	case l.Password == "":
		return nil
	}
	return e.Restrictions.Check(l.Remote)
}

// nameOf answers a question in the form of Verify and Lookup.
func nameOf(ctx context.Context, f Finder, l Login) (string, error) {
	e, err := f.Find(ctx, l)
	if err == nil {
		err = e.check(l)
	}
	if err != nil || len(e.Names) == 0 {
		return "", err
	}
	return e.Names[0], nil
}

// only returns the network that has a single address.
func only(a netip.Addr) []netip.Prefix {
	a = a.Unmap().WithZone("")
	if !a.IsValid() {
		return []netip.Prefix{{}}
	}
	return []netip.Prefix{netip.PrefixFrom(a, a.BitLen())}
}
