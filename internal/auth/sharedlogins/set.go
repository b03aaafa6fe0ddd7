package sharedlogins

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
)

const (
	// A set is divided, so that each shard fits into one reply and is locked only briefly.
	// Together, the shards have room for 8 million passwords or addresses.
	shards    = 64
	shardSize = 1 << 17
	// maxNews is the largest number of records of one set that wait to be sent.
	maxNews = 25_000
	// refreshes is how often the time of a digest is updated during its life, at most. So frequent
	// logins cause neither traffic nor writes.
	refreshes = 30
	// evictionSample is the number of random digests that are checked for expiry with each new one.
	evictionSample = 4
)

const digestSize = 16

type digest [digestSize]byte

func digestOf(key, text string) digest {
	h := hmac.New(sha256.New, []byte(key))
	h.Write([]byte(text))
	return digest(h.Sum(nil))
}

func (d digest) shard() int { return int(d[0] % shards) }

// A unixTime is a time in seconds since 1970.
type unixTime uint32

func unixNow() unixTime { return unixTime(time.Now().Unix()) }

// A record is a digest with the time of its last login. In messages and files, the time follows
// the digest in four bytes.
type record struct {
	digest digest
	at     unixTime
}

const recordSize = digestSize + 4

func (r record) appendTo(b []byte) []byte {
	b = append(b, r.digest[:]...)
	return binary.BigEndian.AppendUint32(b, uint32(r.at))
}

// records yields the complete records in b. Times in the future become the present, so that a clock
// that is ahead prolongs no life.
func records(b []byte) iter.Seq[record] {
	return func(yield func(record) bool) {
		for ; len(b) >= recordSize; b = b[recordSize:] {
			at := unixTime(binary.BigEndian.Uint32(b[digestSize:]))
			if !yield(record{digest: digest(b), at: min(at, unixNow())}) {
				return
			}
		}
	}
}

// A set has digests with the time of their last login, and forgets them when they expire.
type set struct {
	life    time.Duration // of a digest, from its last login
	wake    chan struct{} // gets a value when there is news
	changed atomic.Bool   // since the set was saved

	mu     sync.Mutex
	shards [shards]map[digest]unixTime
	news   []byte // records to be sent
}

func (s *set) fresh(at unixTime) bool { return time.Since(time.Unix(int64(at), 0)) < s.life }

// lastLogin returns the time of a digest, unless it is missing or has expired.
func (s *set) lastLogin(d digest) (unixTime, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, found := s.shards[d.shard()][d]
	return at, found && s.fresh(at)
}

func (s *set) has(d digest) bool {
	_, found := s.lastLogin(d)
	return found
}

// add notes a login on this node. If the login is news (see put), it is queued for the other nodes,
// unless the queue is full.
func (s *set) add(d digest) {
	r := record{digest: d, at: unixNow()}
	isNews := s.put(r)
	if !isNews {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.news) < maxNews*recordSize {
		s.news = r.appendTo(s.news)
		pause.Wake(s.wake)
	}
}

// merge adds records from another node or from a file.
func (s *set) merge(b []byte) {
	for r := range records(b) {
		s.put(r)
	}
}

// put stores a record if it is news: the first of its digest, or the first in a new refresh period.
func (s *set) put(r record) (isNews bool) {
	if !s.fresh(r.at) {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := r.digest.shard()
	before := s.shards[i][r.digest] // 0 for a new digest
	if s.refreshPeriod(r.at) <= s.refreshPeriod(before) {
		return false
	}
	if s.shards[i] == nil {
		s.shards[i] = make(map[digest]unixTime)
	}
	s.evict(s.shards[i])
	s.shards[i][r.digest] = r.at
	s.changed.Store(true)
	return true
}

// refreshPeriod returns the number of the period that contains at. Periods count from 1970, so all
// nodes have the same ones.
func (s *set) refreshPeriod(at unixTime) unixTime {
	seconds := unixTime(s.life/time.Second/refreshes + 1) // never 0
	return at / seconds
}

// evict removes the expired ones among a few digests, which the random order of the map chooses.
// From a full shard, it removes one in any case.
func (s *set) evict(shard map[digest]unixTime) {
	checked := 0
	for d, at := range shard {
		if !s.fresh(at) || len(shard) >= shardSize {
			delete(shard, d)
		}
		checked++
		if checked == evictionSample {
			return
		}
	}
}

// removeFunc removes the digests of a shard for which the function remove returns true.
func (s *set) removeFunc(shard int, remove func(digest, unixTime) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.shards[shard], remove)
}

// clear removes all digests, also those that wait to be sent.
func (s *set) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.shards[:])
	s.news = nil
}

// appendShard appends the records of a shard.
func (s *set) appendShard(b []byte, shard int) []byte {
	s.visitShard(shard, func(r record) { b = r.appendTo(b) })
	return b
}

// recent returns the records of logins from a time on. It stops when they exceed the size of a shard.
func (s *set) recent(since unixTime) (b []byte) {
	for shard := 0; shard < shards && len(b) <= shardSize*recordSize; shard++ {
		s.visitShard(shard, func(r record) {
			if r.at >= since {
				b = r.appendTo(b)
			}
		})
	}
	return b
}

// count returns the number of records.
func (s *set) count() (n int) {
	for shard := range shards {
		s.visitShard(shard, func(record) { n++ })
	}
	return n
}

// visitShard calls visit, under the lock, for each record of a shard that has not expired.
func (s *set) visitShard(shard int, visit func(record)) {
	expired := time.Now().Add(-s.life).Unix()
	s.mu.Lock()
	defer s.mu.Unlock()
	for d, at := range s.shards[shard] {
		if int64(at) > expired {
			visit(record{digest: d, at: at})
		}
	}
}

// takeNews removes and returns the records that wait to be sent.
func (s *set) takeNews() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	news := s.news
	s.news = nil
	return news
}
