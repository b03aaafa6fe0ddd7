package console

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

// A login is a browser whose user has logged in. Its secret is in the cookie, and begins with the name
// or alias that the user has entered. So the login ends if the user loses this alias.
type login struct {
	secret string
	user   mailbox.User // as the store has it now
	source mailbox.SourceLogin
}

// derive returns a value that only somebody with the secret can know.
func (n login) derive(purpose string) string {
	sum := sha256.Sum256([]byte(purpose + " " + n.secret))
	return hex.EncodeToString(sum[:])
}

// token is in each form of the login (CSRF).
func (n login) token() string { return n.derive("form") }

// key identifies the login in the store. It depends on the password, so that a new password ends the
// login. After a rehash, find replaces it.
func (n login) key() string { return n.derive("login " + n.user.Password) }

// sealSource returns the value to store for a digest of the password in a login source.
func (n login) sealSource(digest string) string { return n.derive("source " + digest) }

// logins has all logins of the console. They are in the store, so that all nodes know them, also after
// a restart.
type logins struct {
	users         userStore
	hasher        *auth.Hasher
	idle, longest time.Duration
	perUser       int
	log           zerolog.Logger

	mu sync.Mutex
	// unsaved has the logins that hold only on this node, because the store could not be written. Its
	// disk may be full, and then administrators need the console.
	unsaved map[mailbox.AccountID][]mailbox.ConsoleLogin
}

// A userStore keeps the logins in the records of their users; see mailstore.Users.
type userStore interface {
	User(ctx context.Context, name string) (mailbox.User, error)
	UpdateUser(ctx context.Context, account mailbox.AccountID, change mailbox.UserChange) error
}

// An operator is the userStore for Options.Operator.
type operator struct {
	mu   sync.Mutex
	user mailbox.User
}

func (o *operator) User(_ context.Context, name string) (mailbox.User, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if name != o.user.Name {
		return mailbox.User{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: "find the administrator"}
	}
	return o.user, nil
}

func (o *operator) UpdateUser(_ context.Context, _ mailbox.AccountID, change mailbox.UserChange) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.user.ConsoleLogins = (*change.ConsoleLogins)(o.user.ConsoleLogins)
	return nil
}

// A loginChange returns the new list of a user's logins, and does not modify the old one.
type loginChange = func(old []mailbox.ConsoleLogin) []mailbox.ConsoleLogin

func without(unwanted func(mailbox.ConsoleLogin) bool) loginChange {
	return func(list []mailbox.ConsoleLogin) []mailbox.ConsoleLogin {
		return slices.DeleteFunc(slices.Clone(list), unwanted)
	}
}

// add stores a login of a user, who has entered this name or alias. source is zero unless a login
// source has verified the password.
func (l *logins) add(ctx context.Context, u mailbox.User, name string, source mailbox.SourceLogin) login {
	n := login{secret: base64.RawURLEncoding.EncodeToString([]byte(name)) + "." + rand.Text(), user: u}
	if source.Source != "" {
		n.source = source
		n.source.Password = n.sealSource(source.Password)
	}
	now := time.Now().UTC()
	added := mailbox.ConsoleLogin{Key: n.key(), EncryptedHash: n.encryptHash(), Began: now, Used: now, Source: n.source}
	add := func(list []mailbox.ConsoleLogin) []mailbox.ConsoleLogin {
		list = without(l.expired)(list)
		slices.SortFunc(list, func(a, b mailbox.ConsoleLogin) int { return a.Used.Compare(b.Used) })
		return append(list[max(0, len(list)+1-l.perUser):], added)
	}
	if err := l.users.UpdateUser(ctx, u.Account, mailbox.UserChange{ConsoleLogins: &add}); err != nil {
		l.log.Warn().Err(err).Str("user", u.Name).Msg("a login to the console holds only on this node, because it cannot be stored")
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unsaved[u.Account] = add(l.unsaved[u.Account])
	}
	return n
}

// change changes the existing logins of a user.
func (l *logins) change(ctx context.Context, u mailbox.User, change loginChange) error {
	l.mu.Lock()
	if list := change(l.unsaved[u.Account]); len(list) > 0 {
		l.unsaved[u.Account] = list
	} else {
		delete(l.unsaved, u.Account)
	}
	l.mu.Unlock()
	return l.users.UpdateUser(ctx, u.Account, mailbox.UserChange{ConsoleLogins: &change})
}

func (l *logins) expired(n mailbox.ConsoleLogin) bool {
	return time.Since(n.Used) >= l.idle || time.Since(n.Began) >= l.longest
}

// find returns the login with this secret, or false if there is none or it has ended. If prolong is
// set, the login's idle time begins again.
func (l *logins) find(ctx context.Context, secret string, prolong bool) (n login, found bool, err error) {
	encoded, _, _ := strings.Cut(secret, ".")
	name, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || len(name) == 0 {
		return login{}, false, nil
	}
	u, err := l.users.User(ctx, string(name))
	if err != nil {
		if mailbox.KindOf(err) == mailbox.NonExistent {
			err = nil
		}
		return login{}, false, err
	}
	n = login{secret: secret, user: u}
	l.mu.Lock()
	list := slices.Concat(u.ConsoleLogins, l.unsaved[u.Account])
	l.mu.Unlock()
	i := slices.IndexFunc(list, n.owns)
	if i < 0 || !u.MayLogIn() || l.expired(list[i]) {
		return login{}, false, nil
	}
	record := list[i]
	hasNewHash := record.Key != n.key()
	if hasNewHash && !l.wasRehashed(ctx, n, record) {
		return login{}, false, nil
	}
	n.source = record.Source
	prolong = prolong && time.Since(record.Used) >= l.idle/30 // not at each request, because it is a write
	if prolong || hasNewHash {
		_ = l.refresh(ctx, n, prolong) // after an error, the login may end too early
	}
	return n, true, nil
}

// refresh makes the record of a login refer to the user's present hash. If prolong is set, the login's
// idle time begins again.
func (l *logins) refresh(ctx context.Context, n login, prolong bool) error {
	return l.change(ctx, n.user, func(list []mailbox.ConsoleLogin) []mailbox.ConsoleLogin {
		i := slices.IndexFunc(list, n.owns)
		if i < 0 {
			return list
		}
		list = slices.Clone(list)
		list[i].Key = n.key()
		list[i].EncryptedHash = n.encryptHash()
		if prolong {
			list[i].Used = time.Now().UTC()
		}
		return list
	})
}

// end ends a login on all nodes.
func (l *logins) end(ctx context.Context, n login) error {
	return l.change(ctx, n.user, without(n.owns))
}

// endOthers ends all other logins of the same user.
func (l *logins) endOthers(ctx context.Context, n login) error {
	return l.change(ctx, n.user, without(func(c mailbox.ConsoleLogin) bool { return !n.owns(c) }))
}

// forget ends the logins of a user that only this node knows.
func (l *logins) forget(ctx context.Context, name string) error {
	u, err := l.users.User(ctx, name)
	if mailbox.KindOf(err) == mailbox.NonExistent {
		return nil
	}
	if err != nil {
		return err
	}
	l.mu.Lock()
	delete(l.unsaved, u.Account)
	l.mu.Unlock()
	if _, inMemory := l.users.(*operator); inMemory {
		return l.change(ctx, u, func([]mailbox.ConsoleLogin) []mailbox.ConsoleLogin { return nil })
	}
	return nil
}

// sameSecret compares two secrets in constant time.
func sameSecret(a, b string) bool {
	return a != "" && subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1
}
