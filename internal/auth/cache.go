package auth

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"net/netip"
	"strconv"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/lru"
)

// CacheOptions configure the cache of successful logins. A zero value means the default.
type CacheOptions struct {
	// Life is the time after a successful login in which further logins with the same password need
	// no hashing; default 5 minutes. A negative value turns the cache off.
	Life time.Duration
	Size int // the largest number of cached users; default 20,000
}

// A fingerprint is a keyed hash of a user name and a password. Without the key of the cache, it
// reveals neither.
type fingerprint [sha256.Size]byte

// A cache stores recent logins by password. Instead of a password it has its
// fingerprint, which exists only in memory.
type cache struct {
	key  [32]byte
	life time.Duration

	mu            sync.Mutex
	generation    uint64 // increases with each removal
	verified      *table[string, verified]
	sourceVersion uint64 // the highest one of Sources.Version so far
}

type verified struct {
	fingerprint fingerprint
	login       Login
	from        []netip.Prefix // as mailbox.User.From
	expires     time.Time
}

// sourceKey returns the key of a login that a source has verified. The source may allow the user
// some protocols and ports only.
func sourceKey(name string, c Credentials) string {
	return name + "\x00" + c.Protocol + "\x00" + strconv.Itoa(int(c.Port))
}

// newCache derives its key from a secret that all nodes have, so that they recognise the same wrong
// passwords by their fingerprints.
func newCache(o CacheOptions, secret []byte) *cache {
	o.Life = cmp.Or(o.Life, defaults.AuthCacheLife)
	o.Size = cmp.Or(o.Size, defaults.AuthCacheSize)
	return &cache{
		key:      sha256.Sum256(append([]byte("seals"), secret...)), // the label is the same in all versions
		life:     o.Life,
		verified: newTable[string, verified](o.Size),
	}
}

// fingerprint returns the fingerprint of a user name and a password. The name is normalised, so it
// cannot contain the separator NUL.
func (c *cache) fingerprint(name, password string) (s fingerprint) {
	h := hmac.New(sha256.New, c.key[:])
	h.Write([]byte(name))
	h.Write([]byte{0})
	h.Write([]byte(password))
	h.Sum(s[:0])
	return s
}

// lookup returns the latest login under one of the keys if it has the same fingerprint, and
// if the user may log in from the address remote. Otherwise it returns the current generation,
// which remember needs. The caller must read the user from the store after lookup, not before: then
// remember notices if the password was changed during the login.
func (c *cache) lookup(s fingerprint, remote netip.Addr, keys ...string) (l Login, generation uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		v := c.verified.Get(key)
		if v == nil || time.Now().After(v.expires) {
			continue
		}
		if hmac.Equal(v.fingerprint[:], s[:]) && permits(v.from, remote) {
			return v.login, c.generation, true
		}
	}
	return Login{}, c.generation, false
}

// hasOther reports whether the latest login under one of the keys has another fingerprint.
func (c *cache) hasOther(s fingerprint, keys ...string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		v := c.verified.Get(key)
		if v != nil && time.Now().Before(v.expires) && !hmac.Equal(v.fingerprint[:], s[:]) {
			return true
		}
	}
	return false
}

// remember adds a successful login. If an entry was removed since lookup has returned generation,
// remember does nothing, because the password may have changed during the login.
func (c *cache) remember(key string, s fingerprint, l Login, from []netip.Prefix, generation uint64) {
	if c.life < 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.generation == generation {
		*c.verified.at(key) = verified{fingerprint: s, login: l, from: from, expires: time.Now().Add(c.life)}
	}
}

// forget removes all logins that match. A user may have logged in under several
// names, so it checks every entry. That is cheap enough, since credentials change rarely.
func (c *cache) forget(match func(*Login) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(match)
}

// setSourceVersion removes the logins that sources have verified, if the version is a new one.
func (c *cache) setSourceVersion(version uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if version > c.sourceVersion {
		c.sourceVersion = version
		c.remove(func(l *Login) bool { return l.Method == BySource })
	}
}

// remove is forget for a caller who holds the lock.
func (c *cache) remove(match func(*Login) bool) {
	c.generation++
	for name, v := range c.verified.All() {
		if match(&v.login) {
			c.verified.Remove(name)
		}
	}
}

// reset removes all entries.
func (c *cache) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.generation++
	c.verified.Map = lru.Map[string, verified]{}
}
