package auth

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/auth/sharedlogins"
	"github.com/starling-mail/starling/mailbox"
)

// peers lets one of several Memories reach the others.
type peers struct {
	all  []*sharedlogins.Memory
	self int
}

func (p peers) Changed() <-chan struct{} { return nil }

func (p peers) Self() string { return string(rune('a' + p.self)) }

func (p peers) Others() (names []string) {
	for i := range p.all {
		names = append(names, string(rune('a'+i)))
	}
	return slices.Delete(names, p.self, p.self+1)
}

func (p peers) Ask(_ context.Context, to string, request []byte) ([]byte, error) {
	return p.all[to[0]-'a'].Answer(request[1:])
}

// newTestCluster returns nodes over one store, and the server that administers it.
func newTestCluster(t *testing.T, size int) (*testServer, []*Authenticator) {
	s, all := newTestServer(t, nil), make([]*sharedlogins.Memory, size)
	var nodes []*Authenticator
	for i := range all {
		all[i] = sharedlogins.New(time.Hour, time.Hour)
		all[i].SetKeys([]string{"key"})
		h, err := NewHasher(HashOptions{Memory: 8, Time: 1, Logins: all[i]})
		if err != nil {
			t.Fatal(err)
		}
		nodes = append(nodes, New(Options{Users: s.store, Names: newTestNames(t), Hasher: h, SaltKey: []byte("key"), Throttle: ThrottleOptions{Logins: all[i]}}))
	}
	for i, m := range all {
		go m.Share(t.Context(), peers{all, i}, zerolog.Nop())
	}
	synctest.Wait()
	return s, nodes
}

func TestOneHashInCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, nodes := newTestCluster(t, 4)
		check := func(node int, password string, want error, hashes uint64) {
			t.Helper()
			before := nodes[node].Stats().Hashes
			_, err := nodes[node].tryPassword(t.Context(), testRemote, "alice", password)
			if got := nodes[node].Stats().Hashes - before; !errors.Is(err, want) || got != hashes {
				t.Errorf("%q on node %d: %v with %d hashes, want %v with %d", password, node, err, got, want, hashes)
			}
			time.Sleep(time.Second)
		}
		check(0, "secret", nil, 1)
		check(1, "wrong", ErrCredentials, 1)
		check(1, "wrong", ErrCredentials, 1)
		for range 5 { // each login prolongs the time
			time.Sleep(40 * time.Minute)
			check(1, "secret", nil, 0)
		}
		check(0, "secret", nil, 0)
		time.Sleep(time.Hour)
		check(0, "secret", nil, 1)

		// The nodes get no event of the changes.
		if err := s.Disable(t.Context(), "alice"); err != nil {
			t.Fatal(err)
		}
		check(2, "secret", ErrDisabled, 0)
		if err := errors.Join(s.Enable(t.Context(), "alice"), s.SetPassword(t.Context(), "alice", "new")); err != nil {
			t.Fatal(err)
		}
		check(2, "secret", ErrCredentials, 1)
		check(2, "new", nil, 1)
		check(3, "new", nil, 0)
	})
}

// Behind a school's address, old passwords delay neither known users on any node, nor, if they are
// repeated at other nodes, new users.
func TestAddressInCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, nodes := newTestCluster(t, 3)
		if _, err := s.Add(t.Context(), NewUser{Name: "bob", Password: "secret"}); err != nil {
			t.Fatal(err)
		}
		login := func(node int, user, password string) {
			nodes[node].tryPassword(t.Context(), testRemote, user, password)
			time.Sleep(100 * time.Millisecond)
		}
		delayed := func(user string) bool { return len(nodes[2].Lockouts(user+"@example.org", testRemote)) > 0 }
		login(0, "alice", "secret")
		for i := range 3 * addressAllowance {
			login(i%3, fmt.Sprint("old", i/3), "old")
		}
		if delayed("bob") {
			t.Error("repeated passwords count")
		}
		for i := range 5 {
			login(0, fmt.Sprint("other", i), "old")
		}
		if delayed("alice") || !delayed("bob") {
			t.Errorf("delayed: the known user %v, the new one %v", delayed("alice"), delayed("bob"))
		}
	})
}

// A right password is confirmed at once. So a guesser could hang up instead of waiting for the hash.
func TestAbandonedLoginsCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, nodes := newTestCluster(t, 2)
		abandon := func(ctx context.Context) (delayed bool) {
			h := nodes[0].o.Hasher
			h.memory.Acquire(t.Context(), h.budget) // all processors are busy
			defer h.memory.Release(h.budget)
			if _, err := nodes[0].tryPassword(ctx, testRemote, "alice", "guess"); mailbox.KindOf(err) != mailbox.Unavailable {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
			return len(nodes[1].Lockouts("alice@example.org", testRemote)) > 0
		}
		slow, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if abandon(slow) {
			t.Error("the server's own slowness counts against the user")
		}
		client, hangUp := context.WithCancel(t.Context())
		time.AfterFunc(5*time.Millisecond, hangUp)
		if !abandon(client) {
			t.Error("the guess does not count")
		}
	})
}

// The digest of an unsalted hash could be guessed without the store.
func TestSimpleDigestsAreNotRemembered(t *testing.T) {
	memory := sharedlogins.New(time.Hour, 0)
	h, err := NewHasher(HashOptions{Memory: 8, Time: 1, Logins: memory})
	if err != nil {
		t.Fatal(err)
	}
	keys, _ := newSCRAM("secret", []byte("salt"), 4096)
	for hash, want := range map[string]bool{"{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=": false, keys: true} {
		if right, err := h.VerifyUser(t.Context(), "alice", hash, "secret"); !right || memory.Verified("alice", hash, "secret") != want {
			t.Errorf("%s: right %v, remembered %v, %v", hash, right, !want, err)
		}
	}
}

// A digest from another node neither lifts a lock, nor decides which password a renewal stores.
func TestRememberedPasswordsThatDoNotCount(t *testing.T) {
	s := newTestServer(t, nil)
	hash := s.store.users[s.alice.Name].Password
	locked := mailbox.AddLock(hash)
	memory := sharedlogins.New(time.Hour, 0)
	memory.AddVerified(s.alice.Name, locked, "secret")
	memory.AddVerified(s.alice.Name, hash, "wrong")
	memory.AddVerified("", hash, "wrong")
	stronger, err := NewHasher(HashOptions{Memory: 16, Time: 2, Logins: memory})
	succeed(t, err)

	if right, err := stronger.VerifyUser(t.Context(), s.alice.Name, locked, "secret"); right || err != nil {
		t.Errorf("a locked hash: got %v, %v", right, err)
	}
	a := New(Options{Users: s.store, Names: newTestNames(t), Hasher: stronger, Renew: s.store.RenewPassword})
	_, err = a.tryPassword(t.Context(), testRemote, "alice", "wrong")
	if stored := s.store.users[s.alice.Name].Password; !errors.Is(err, ErrCredentials) || stored != hash {
		t.Errorf("an outdated hash: got %v, and the store has %s", err, stored)
	}
}

// A source's changes bring no event. Once the cache has expired, the remembered password must not
// outlast them.
func TestRememberedPasswordOfChangedHash(t *testing.T) {
	h, err := NewHasher(HashOptions{Memory: 8, Time: 1, Logins: sharedlogins.New(time.Hour, 0)})
	if err != nil {
		t.Fatal(err)
	}
	old, _ := h.Hash(t.Context(), "old")
	other, _ := h.Hash(t.Context(), "other")
	for _, c := range []struct {
		hash, password string
		right          bool
	}{{old, "old", true}, {other, "other", true}, {other, "old", false}, {mailbox.LockMark + old, "old", false}, {old, "old\x00", false}, {old, "", false}} {
		if right, err := h.VerifyUser(t.Context(), "alice", c.hash, c.password); right != c.right || err != nil {
			t.Errorf("%+v: %v, %v", c, right, err)
		}
	}
}

// The throttle's tables are limited by their number of entries, so the names must be limited too.
func TestLongNamesFromOtherNodes(t *testing.T) {
	memory := sharedlogins.New(0, time.Hour)
	throttle := newThrottle(ThrottleOptions{Logins: memory})
	for _, length := range []int{2 * MaxNameLen, 2*MaxNameLen + 1, 100_000} {
		if _, err := memory.Answer(fmt.Appendf(nil, `{"failures":[{"user":%q}]}`, strings.Repeat("a", length))); err != nil || throttle.users.Size() != 1 {
			t.Errorf("%d users after a name of %d bytes: %v", throttle.users.Size(), length, err)
		}
	}
}

// ForgetUser voids a digest that somebody with the cluster's key has added.
func TestForgetUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "alice@example.org"
		s, nodes := newTestCluster(t, 2)
		nodes[1].o.Hasher.logins.AddVerified(name, s.store.users[name].Password, "forged")
		time.Sleep(time.Second)
		if _, err := nodes[0].tryPassword(t.Context(), testRemote, "alice", "forged"); err != nil {
			t.Fatal(err)
		}
		nodes[0].ForgetUser(name)
		time.Sleep(time.Second)
		for i, n := range nodes {
			if _, err := n.tryPassword(t.Context(), testRemote, "alice", "forged"); !errors.Is(err, ErrCredentials) {
				t.Errorf("node %d: %v", i, err)
			}
		}
	})
}

// A forged digest would otherwise become the stored password.
func TestOutdatedHashIsAlwaysComputed(t *testing.T) {
	const name = "alice@example.org"
	s := newTestServer(t, nil)
	memory := sharedlogins.New(time.Hour, 0)
	memory.AddVerified(name, s.store.users[name].Password, "forged")
	dearer, err := NewHasher(HashOptions{Memory: 64, Time: 4, Logins: memory})
	if err != nil {
		t.Fatal(err)
	}
	a := New(Options{Users: s.store, Names: newTestNames(t), Hasher: dearer, Renew: s.store.RenewPassword})
	if _, err := a.tryPassword(t.Context(), testRemote, "alice", "forged"); !errors.Is(err, ErrCredentials) {
		t.Error(err)
	}
}
