// Package logins lets the nodes of a cluster learn from each other's logins: which passwords are
// right, at which addresses users have logged in, and which passwords were wrong (ADR 0066).
package logins

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/pause"
)

const (
	// A set is divided, so that each shard fits into one reply and is locked only briefly.
	shards    = 64
	shardSize = 1 << 17
	// A record is a digest, followed by the Unix time of its last login in four bytes.
	recordSize = len(digest{}) + 4
	// maxNews is the largest number of records of one set that wait to be sent; a twentieth for failures.
	maxNews = 10_000
)

// A Memory has the logins that a node knows. It may be used from any number of goroutines.
type Memory struct {
	passwords, addresses *set
	failures             chan Failure // to be sent
	wake                 chan struct{}
	failed               atomic.Pointer[func(Failure, int)]
}

// A Failure is a login with a wrong password.
type Failure struct {
	User  string       `json:"user"`
	From  netip.Prefix `json:"from"`
	Guess uint64       `json:"guess"` // part of a keyed hash, by which a repeated password is recognised
}

// New returns a Memory that keeps passwords and addresses for the given times after their last login.
func New(passwords, addresses time.Duration) *Memory {
	m := &Memory{failures: make(chan Failure, maxNews/20), wake: make(chan struct{}, 1)}
	m.passwords, m.addresses = &set{life: passwords, wake: m.wake}, &set{life: addresses, wake: m.wake}
	return m
}

// Verified reports whether password was found to match the stored hash. The digest is keyed with this
// hash. So it is useless without the store, and never matches after the password has changed.
func (m *Memory) Verified(hash, password string) bool {
	return m.passwords.has(digestOf(hash, password))
}

// AddVerified notes a login with a password that matches the stored hash.
func (m *Memory) AddVerified(hash, password string) { m.passwords.add(digestOf(hash, password)) }

// Known reports whether the user has logged in from a network.
func (m *Memory) Known(user string, from netip.Prefix) bool {
	return m.addresses.has(digestOf(from.String(), user))
}

// AddKnown notes a login of the user from a network.
func (m *Memory) AddKnown(user string, from netip.Prefix) {
	m.addresses.add(digestOf(from.String(), user))
}

// AddFailure passes a wrong password on to the other nodes.
func (m *Memory) AddFailure(f Failure) {
	select {
	case m.failures <- f:
	default:
	}
	pause.Wake(m.wake)
}

// OnFailure sets the function that gets the wrong passwords of other nodes, and the number of nodes.
func (m *Memory) OnFailure(f func(_ Failure, nodes int)) { m.failed.Store(&f) }

type digest [16]byte

func digestOf(key, text string) digest {
	h := hmac.New(sha256.New, []byte(key))
	h.Write([]byte(text))
	return digest(h.Sum(nil))
}

// A set has digests with the time of their last login, and forgets them after the time life.
type set struct {
	life    time.Duration
	wake    chan struct{} // gets a value when there are news
	changed atomic.Bool   // since the set was saved

	mu     sync.Mutex
	shards [shards]map[digest]uint32
	news   []byte // records to be sent
}

func (s *set) fresh(at uint32) bool { return time.Since(time.Unix(int64(at), 0)) < s.life }

func (s *set) has(d digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.shards[d[0]%shards][d]
	return ok && s.fresh(at)
}

func (s *set) add(d digest) { s.put(d, uint32(time.Now().Unix()), true) }

// put notes a login if it is news: the first one, or the first in a new thirtieth of life. So frequent
// logins cause neither traffic nor writes. Only the node's own news is sent.
func (s *set) put(d digest, at uint32, own bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	shard := &s.shards[d[0]%shards]
	before, step := (*shard)[d], uint32(s.life/time.Second/30+1)
	if !s.fresh(at) || at/step <= before/step {
		return
	}
	if *shard == nil {
		*shard = map[digest]uint32{}
	}
	sample := 4 // random digests, of which the expired ones go; in a full shard, the first one goes too
	for other, last := range *shard {
		if !s.fresh(last) || len(*shard) >= shardSize {
			delete(*shard, other)
		}
		if sample--; sample == 0 {
			break
		}
	}
	(*shard)[d] = at
	s.changed.Store(true)
	if own && len(s.news) < maxNews*recordSize {
		s.news = appendRecord(s.news, d, at)
		pause.Wake(s.wake)
	}
}

func appendRecord(b []byte, d digest, at uint32) []byte {
	return binary.BigEndian.AppendUint32(append(b, d[:]...), at)
}

// appendShard appends the records of a shard.
func (s *set) appendShard(b []byte, shard int) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	for d, at := range s.shards[shard] {
		if s.fresh(at) {
			b = appendRecord(b, d, at)
		}
	}
	return b
}

// merge adds records from another node or from a file. A clock that is ahead prolongs no life.
func (s *set) merge(records []byte) {
	for r := range slices.Chunk(records[:len(records)/recordSize*recordSize], recordSize) {
		s.put(digest(r), min(binary.BigEndian.Uint32(r[len(digest{}):]), uint32(time.Now().Unix())), false)
	}
}

// takeNews removes and returns the records that wait to be sent.
func (s *set) takeNews() (news []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	news, s.news = s.news, nil
	return news
}
