package source

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/netip"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// digest returns the value for mailbox.SourceLogin.Password. A source stores a hash or plain text.
func digest(hash, plain string) string {
	sum := sha256.Sum256([]byte(hash + "\x00" + plain))
	return hex.EncodeToString(sum[:])
}

// Revoked reports whether the sources would refuse an earlier login now, as far as they can tell
// without the password. It returns false if the source that has verified the login does not answer,
// and never answers from remembered lookups. A file that is missing or may be incomplete gives no
// answer about users whom it does not list.
//
// account is the name of the user in the store, and remote the client's present address.
// samePassword gets the present value of login.Password.
func (s *Set) Revoked(
	ctx context.Context,
	login mailbox.SourceLogin,
	account string,
	remote netip.Addr,
	samePassword func(digest string) bool,
) bool {
	l := Login{User: login.User}
	for _, src := range s.o.Sources {
		if !src.o.Serves(l.User) {
			continue
		}
		e, err := src.ask(ctx, l, true)
		if src.leavesToBackend(e, err) && (src.o.Name == login.Source || e.Restrictions.Check(remote) != nil) {
			return true
		}
		if src.o.Name != login.Source {
			if err == nil && (e.hasPassword || e.Disabled) {
				return true // this earlier source decides now
			}
			continue
		}
		if err != nil {
			return errors.Is(err, ErrUnknown) || errors.Is(err, errEntry) || errors.Is(err, auth.ErrDisabled)
		}
		if e.check(l) != nil || e.locked || e.Restrictions.Check(remote) != nil || !samePassword(e.password) {
			return true
		}
		name, err := s.accountName(ctx, src, l.User, e.Names)
		return errors.Is(err, errEntry) || err == nil && name != account
	}
	return true // the source is no longer configured for this user
}
