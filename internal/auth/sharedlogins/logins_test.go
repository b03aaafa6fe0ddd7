package sharedlogins

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

var school = netip.MustParsePrefix("192.0.2.1/32")

// A link leads to one other node, while it is up.
type link struct {
	other *Memory

	mu      sync.Mutex
	up      bool
	fail    mailbox.Kind // of each request; 0: none fails
	asked   int
	octets  int  // of the replies
	isOld   bool // the other node ignores message.Since
	changed chan struct{}
}

func (l *link) set(up bool, fail mailbox.Kind) {
	l.mu.Lock()
	if l.fail, l.asked = fail, 0; up != l.up {
		close(l.changed)
		l.up, l.changed = up, make(chan struct{})
	}
	l.mu.Unlock()
	time.Sleep(time.Minute)
}

func (l *link) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

func (l *link) Self() string { return "self" }

func (l *link) Others() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.up {
		return nil
	}
	return []string{"other"}
}

func (l *link) Ask(_ context.Context, _ string, request []byte) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.asked++; l.fail != 0 {
		return nil, &mailbox.Error{Kind: l.fail}
	}
	if l.isOld {
		request = bytes.ReplaceAll(request, []byte(`"since"`), []byte(`"unknown"`))
	}
	reply, err := l.other.Answer(request[1:])
	l.octets += len(reply)
	return reply, err
}

func TestFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, l := newMember("k"), &link{other: newMember("k"), changed: make(chan struct{})}
		go m.Share(t.Context(), l, zerolog.Nop())
		const users = 30_000
		for i := range users {
			l.other.AddVerified(fmt.Sprint("hash", i), fmt.Sprint("hash", i), "secret")
		}
		l.set(true, mailbox.Unavailable)
		l.set(true, 0)
		for i := range users {
			if hash := fmt.Sprint("hash", i); !m.Verified(hash, hash, "secret") || m.Verified(hash, hash, "other") {
				t.Fatalf("user %d after a failed fetch", i)
			}
		}

		l.set(false, 0)
		l.other.AddKnown("alice", school)
		l.set(true, 0)
		if !m.Known("alice", school) || m.Known("bob", school) {
			t.Error("a login during a partition")
		}

		l.set(false, 0)
		l.set(true, mailbox.Cannot)
		if l.mu.Lock(); l.asked != 1 {
			t.Errorf("an older node was asked %d times", l.asked)
		}
		l.mu.Unlock()
	})
}

// TestFetchOnlyMissing: a node learns all that another one knows, and gets little that it knows already.
func TestFetchOnlyMissing(t *testing.T) {
	const users, few = 5000, 10
	for name, c := range map[string]struct {
		knowsEarlier bool
		meanwhile    int // logins at the other node before the contact
		isOld        bool
		copiesAll    bool
	}{
		"a new node":               {copiesAll: true},
		"a node with the same":     {knowsEarlier: true},
		"a few logins meanwhile":   {knowsEarlier: true, meanwhile: few},
		"from an older version":    {knowsEarlier: true, meanwhile: few, isOld: true, copiesAll: true},
		"too many for one message": {knowsEarlier: true, meanwhile: shardSize + 1, copiesAll: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, other := New(0, 24*time.Hour), New(0, 24*time.Hour)
			address := func(i int) (d digest) {
				binary.LittleEndian.PutUint64(d[:], uint64(i))
				return d
			}
			for i := range users {
				other.addresses.add(address(i))
				if c.knowsEarlier {
					m.addresses.put(record{address(i), unixNow()})
				}
			}
			time.Sleep(time.Hour)
			l := &link{other: other, isOld: c.isOld, changed: make(chan struct{})}
			go m.Share(t.Context(), l, zerolog.Nop())
			for i := range c.meanwhile {
				other.addresses.add(address(users + i))
			}
			time.Sleep(time.Hour)
			wantReplies := func(large bool) {
				t.Helper()
				l.mu.Lock()
				defer l.mu.Unlock()
				if (l.octets > users*recordSize/10) != large {
					t.Errorf("%s: the replies have %d octets", name, l.octets)
				}
				l.octets = 0
			}

			l.set(true, 0)
			wantReplies(c.copiesAll)
			time.Sleep(time.Hour)
			l.set(false, 0)
			other.addresses.add(address(users + c.meanwhile))
			time.Sleep(time.Hour)
			l.set(true, 0)
			wantReplies(c.isOld)
			if got, want := m.countRecords(), users+c.meanwhile+1; got != want {
				t.Errorf("%s: %d records, want %d", name, got, want)
			}
		})
	}
}

// Addresses are sent in batches, and do not delay the failures.
func TestOnlyAddressesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, l := newMember("k"), &link{other: newMember("k"), changed: make(chan struct{})}
		failures := make(chan Failure, 1)
		l.other.OnFailure(func(f Failure) { failures <- f })
		go m.Share(t.Context(), l, zerolog.Nop())
		l.set(true, 0)
		l.set(true, 0) // forgets the requests of the fetch

		const users = 100
		for i := range users {
			m.AddKnown(fmt.Sprint("user", i), school)
			time.Sleep(sendAddressesEvery / users / 2)
		}
		m.AddFailure(Failure{User: "mallory"})
		time.Sleep(Latency)
		if len(failures) == 0 {
			t.Error("the failure is late")
		}

		time.Sleep(sendAddressesEvery)
		for i := range users {
			if !l.other.Known(fmt.Sprint("user", i), school) {
				t.Fatalf("user %d is missing", i)
			}
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.asked != 3 {
			t.Errorf("%d requests, want the first address, the failure and the other addresses", l.asked)
		}
	})
}

func TestRepeatedLoginsAreNoNews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(30*time.Hour, 0)
		for range 600 {
			m.AddVerified("alice", "hash", "secret")
			time.Sleep(time.Minute)
		}
		if n := len(m.takeNews().Passwords) / recordSize; n < 10 || n > 11 {
			t.Errorf("%d records in ten hours", n)
		}
	})
}

func TestFileHasOnlyAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, m := filepath.Join(t.TempDir(), "known"), New(time.Hour, time.Hour)
		reloaded := func() *Memory {
			next := New(time.Hour, time.Hour)
			if err := next.Load(path); err != nil {
				t.Fatal(err)
			}
			return next
		}
		reloaded() // without a file
		ctx, stop := context.WithCancel(t.Context())
		go m.Keep(ctx, path, zerolog.Nop())
		m.AddVerified("alice", "hash", "secret")
		m.AddKnown("alice", school)
		time.Sleep(1500 * time.Millisecond)
		if !reloaded().Known("alice", school) {
			t.Error("the address would not survive a crash")
		}
		m.AddKnown("bob", school)
		stop()
		synctest.Wait()
		if next := reloaded(); !next.Known("bob", school) || next.Verified("alice", "hash", "secret") {
			t.Error("after a restart, the address must be known, and the password not")
		}
		if b, err := os.ReadFile(path); len(b) != 2*recordSize || bytes.Contains(b, []byte("alice")) {
			t.Errorf("%q, %v", b, err)
		}
		time.Sleep(time.Hour)
		if reloaded().Known("bob", school) {
			t.Error("the address is known for ever")
		}
	})
}

func TestBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &set{life: time.Hour}
		add := func(from, n int) {
			for i := range n {
				var d digest
				binary.BigEndian.PutUint64(d[1:], uint64(from+i))
				s.add(d)
			}
		}
		if add(0, shardSize+1000); len(s.shards[0]) != shardSize || len(s.news) != maxNews*recordSize {
			t.Errorf("%d digests, %d bytes of news", len(s.shards[0]), len(s.news))
		}
		time.Sleep(time.Hour)
		if add(1<<20, 10_000); len(s.shards[0]) > shardSize-10_000 {
			t.Errorf("%d digests: expired ones stay", len(s.shards[0]))
		}
	})
}

func FuzzAnswer(f *testing.F) {
	for _, seed := range []string{``, `{}`, `{"shard":-1}`, `{"shard":64}`, `{"shard":3}`, `{"since":1}`, `{"since":4294967295,"records":-1}`, `{"passwords":"AAAA","addresses":"////////////////////////////"}`,
		`{"failures":[{"user":"a","from":"","guess":1}],"nodes":-5}`, `{"keys":["k"],"passwords":"AAAAAAAAAAAAAAAAAAAAAP////8="}`,
		`{"acquire":{"id":1,"terms":[{"subject":"a","duration":-1}]},"release":[{"terms":[{}]}]}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, request []byte) {
		m := newMember("k")
		if _, err := m.Answer(request); err != nil && mailbox.KindOf(err) != mailbox.Cannot {
			t.Error(err)
		}
	})
}

// A clock that is ahead, here or on another node, must not prolong the life of a digest.
func TestRecordsFromTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		record := record{passwordDigest("alice", "hash", "secret"), unixTime(time.Now().AddDate(1, 0, 0).Unix())}.appendTo(nil)
		off, m, keys := New(0, 0), newMember("k"), []string{"k"}
		off.SetKeys(keys)
		off.passwords.merge(record, keys)
		if off.Verified("alice", "hash", "secret") {
			t.Error("a node that must not remember passwords has accepted one")
		}
		if m.passwords.merge(record, keys); !m.Verified("alice", "hash", "secret") {
			t.Error("the record is ignored")
		}
		if time.Sleep(time.Hour); m.Verified("alice", "hash", "secret") {
			t.Error("the digest has outlived its time")
		}
	})
}

func TestExpiredRecordsAreNotPassedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(time.Hour, 0)
		m.AddVerified("alice", "hash", "secret")
		time.Sleep(time.Hour)
		if b, _ := m.passwords.shard(passwordDigest("alice", "hash", "secret").shard()); len(b) != 0 {
			t.Errorf("%x", b)
		}
	})
}
