package console

import (
	"net/netip"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// A rehashSite has a user who is logged in to the console in two browsers.
type rehashSite struct {
	*testing.T
	store       mailstore.Store
	logins      *logins
	cost        uint32 // of the latest hash
	this, other login
}

func newRehashSite(t *testing.T) *rehashSite {
	s := &rehashSite{T: t, store: memory.New(memory.Options{}).Open(memory.Node{}), cost: 1}
	s.logins = &logins{users: s.store, hasher: s.hasher(), idle: time.Hour, longest: time.Hour, perUser: 2}
	u, err := s.store.AddUser(t.Context(), mailbox.User{Name: "ada", Password: s.hash("secret")}, nil)
	s.must(err)
	s.this = s.logins.add(t.Context(), u, u.Name, mailbox.SourceLogin{})
	s.other = s.logins.add(t.Context(), u, u.Name, mailbox.SourceLogin{})
	return s
}

func (s *rehashSite) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *rehashSite) hasher() *auth.Hasher {
	h, err := auth.NewHasher(auth.HashOptions{Memory: 8, Time: s.cost, Threads: 1})
	s.must(err)
	return h
}

func (s *rehashSite) hash(password string) string {
	hash, err := s.hasher().Hash(s.Context(), password)
	s.must(err)
	return hash
}

func (s *rehashSite) setPassword(password string) {
	s.must(s.store.UpdateUser(s.Context(), named.Account(s.Context(), s.store, "ada"), mailbox.UserChange{Password: new(s.hash(password))}))
}

// rehash logs in at a node with a higher cost.
func (s *rehashSite) rehash(password string) {
	s.cost++
	names, err := auth.NewNormalizer(auth.NameOptions{})
	s.must(err)
	node := auth.New(auth.Options{Users: s.store, Names: names, Hasher: s.hasher(), Renew: s.store.RenewPassword})
	_, err = node.Authenticate(s.Context(), netip.Addr{}, auth.Credentials{User: "ada", Password: password})
	s.must(err)
	if node.Stats().Renewed != 1 {
		s.Fatal("the hash was not replaced")
	}
}

// request finds a login as a live update does, which does not prolong it.
func (s *rehashSite) request(n login) (login, bool) {
	n, found, err := s.logins.find(s.Context(), n.secret, false)
	s.must(err)
	return n, found
}

// TestRehashEndsNoLogin also checks that each other reason still ends the login.
func TestRehashEndsNoLogin(t *testing.T) {
	for name, c := range map[string]struct {
		steps func(*rehashSite)
		holds bool
	}{
		"rehash": {func(s *rehashSite) { s.rehash("secret") }, true},
		"two rehashes with a request between them": {func(s *rehashSite) {
			s.rehash("secret")
			s.request(s.this)
			s.rehash("secret")
		}, true},
		"new password":        {func(s *rehashSite) { s.setPassword("new") }, false},
		"same password again": {func(s *rehashSite) { s.setPassword("secret") }, false},
		"rehash of a new password": {func(s *rehashSite) {
			s.setPassword("new")
			s.rehash("new")
		}, false},
		"logout after a rehash": {func(s *rehashSite) {
			s.rehash("secret")
			n, _ := s.request(s.this)
			s.must(s.logins.end(s.Context(), n))
		}, false},
		"logout by the other browser after a rehash": {func(s *rehashSite) {
			s.rehash("secret")
			n, _ := s.request(s.other)
			s.must(s.logins.endOthers(s.Context(), n))
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newRehashSite(t)
			c.steps(s)
			_, holds := s.request(s.this)
			if holds != c.holds {
				t.Errorf("the login holds: %v", holds)
			}
		})
	}
}
