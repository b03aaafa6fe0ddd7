package auth

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// verifyPassword checks the user's own password. A refusal takes equally long for all reasons.
func (a *Authenticator) verifyPassword(ctx context.Context, r request) (l Login, err error) {
	l, generation, cached := a.cachedLogin(r)
	if !cached && a.cache.life >= 0 {
		waited, leave := a.queue.enter(ctx, r.guess)
		defer leave()
		if waited {
			l, generation, cached = a.cachedLogin(r)
		}
	}
	if cached && a.needsCurrentUser(r) {
		cached, err = a.isCurrent(ctx, l)
		if err != nil {
			return Login{}, err
		}
	}
	if cached && !r.Uncached {
		a.counters.cached.Add(1)
		return l, nil
	}
	return a.verifyUncached(ctx, r, generation)
}

// cachedLogin is cache.lookup for a login that the store or a source may have verified.
func (a *Authenticator) cachedLogin(r request) (l Login, generation uint64, ok bool) {
	bySource := sourceKey(r.name, r.Credentials)
	l, generation, ok = a.cache.lookup(r.guess, r.remote, r.name, bySource)
	if !ok || l.Method != BySource {
		return l, generation, ok
	}
	a.noticeSourceChanges() // the source's file may have changed since
	return a.cache.lookup(r.guess, r.remote, r.name, bySource)
}

// needsCurrentUser reports whether a login from the cache must be compared with the store. That is so for an
// administrator who logs in for a user. It is also so for POP3 and ManageSieve, whose server opens the mail
// with an administrator's login, so that no IMAP session confirms the user's own.
func (a *Authenticator) needsCurrentUser(r request) bool {
	if r.Protocol == ProtocolSMTP { // it opens no mail, and goes on through a short outage of the store
		return r.mayActForOther()
	}
	return r.mayActForOther() || r.Protocol == ProtocolPOP3 || r.Protocol == ProtocolSieve || a.mayBeOtherService(r)
}

// isCurrent reports whether the store still has the password, names and role of a login from the cache.
// This needs a query, but no hash.
func (a *Authenticator) isCurrent(ctx context.Context, cached Login) (bool, error) {
	u, err := a.o.Users.User(ctx, cached.Name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	sameUser := u.Account == cached.Account && u.Name == cached.Name && slices.Equal(u.Aliases, cached.Aliases)
	return sameUser && u.Hash() == cached.Hash && u.Admin == cached.Admin && u.MayLogIn(), nil
}

// verifyUncached lets the store check the password or, if it has none for the user, the sources.
// A right password enters the cache, unless that has a later generation by then.
func (a *Authenticator) verifyUncached(ctx context.Context, r request, generation uint64) (_ Login, err error) {
	if r.name == "" {
		return Login{}, a.refuseAfterDummyHash(ctx, r.Password, "bad-name")
	}
	if a.o.Sources != nil {
		defer a.alignRefusal(ctx, time.Now(), &err)
	}
	u, err := a.o.Users.User(ctx, r.name)
	unknown := mailbox.KindOf(err) == mailbox.NonExistent
	if err != nil && !unknown {
		return Login{}, err
	}
	if !unknown {
		a.owners.set(r.name, u.Name)
	}

	if a.o.Sources != nil && (unknown || u.DefersToSources()) {
		found, err := a.askSources(ctx, r, cmp.Or(u.Name, r.name)) // only the store knows aliases
		if err != nil {
			return Login{}, err
		}
		l := NewLogin(found.User, BySource)
		l.Source = found.VerifiedBy
		a.cache.remember(sourceKey(r.name, r.Credentials), r.guess, l, found.From, generation)
		return l, nil
	}
	if unknown {
		return Login{}, a.refuseAfterDummyHash(ctx, r.Password, "unknown-user")
	}
	l, err := a.verifyStored(ctx, u, r.Password)
	if err != nil {
		return Login{}, err
	}
	a.cache.remember(r.name, r.guess, l, u.From, generation)
	return l, nil
}

// verifyStored compares a password with the user's hash in the store, and renews an outdated hash.
func (a *Authenticator) verifyStored(ctx context.Context, u mailbox.User, password string) (Login, error) {
	switch {
	case u.DefersToSources() || password == "" || len(password) > MaxPasswordLen:
		return Login{}, a.refuseAfterDummyHash(ctx, password, "no-password")
	case u.Locked():
		return Login{}, a.refuseAfterDummyHash(ctx, password, "locked")
	}
	renew := a.o.Renew != nil && a.o.Hasher.Outdated(u.Password)
	rememberFor := u.Name
	if renew {
		rememberFor = "" // a digest from another node must not decide which password is stored
	}
	right, odd, err := a.o.Hasher.checkUser(ctx, rememberFor, u.Password, password)
	switch {
	case err != nil:
		return Login{}, err
	case !right:
		if err := a.o.Hasher.disguise(ctx, password, odd); err != nil {
			return Login{}, err
		}
		return Login{}, wrongCredentials("wrong-password")
	case u.Disabled:
		return Login{}, ErrDisabled
	}
	l := NewLogin(u, ByPassword)
	if renew {
		l.Hash = a.renewHash(ctx, u, password)
	}
	return l, nil
}

// renewHash is called after a password was verified. It replaces the stored hash of the password by
// one with the current cost, and returns the hash that is now stored. If the replacement fails, the
// login still succeeds, and the next login tries again.
func (a *Authenticator) renewHash(ctx context.Context, u mailbox.User, password string) string {
	hash, err := a.o.Hasher.rehash(ctx, u.Password, password)
	if err == nil {
		err = a.o.Renew(ctx, u.Name, u.Password, hash)
	}
	if err != nil {
		a.o.Log.Warn().Err(err).Str("user", u.Name).Msg("password hash cannot be renewed")
		return u.Password
	}
	a.counters.renewed.Add(1)
	a.o.Hasher.logins.AddVerified(u.Name, hash, password)

	// Another login of the user may have renewed the hash first. Then its hash is stored.
	stored, err := a.o.Users.User(ctx, u.Name)
	if err != nil || stored.Password == hash {
		return hash
	}
	same, err := a.o.Hasher.Verify(ctx, stored.Password, password)
	if err != nil || !same {
		return hash
	}
	return stored.Password
}

// refuseAfterDummyHash returns wrongCredentials after the time that the check of a wrong password
// takes, so that the duration does not reveal the reason.
func (a *Authenticator) refuseAfterDummyHash(ctx context.Context, password, reason string) error {
	password = password[:min(len(password), MaxPasswordLen)]
	err := a.o.Hasher.spend(ctx, password)
	if err == nil {
		err = a.o.Hasher.disguise(ctx, password, 0)
	}
	if err != nil {
		return err
	}
	return wrongCredentials(reason)
}
