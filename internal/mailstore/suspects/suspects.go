// Package suspects remembers the messages that a node could not read for its clients.
//
// Damage shows only while a message is read, and a client that fails at a message asks for it again and
// again. So IMAP and POP3 read a suspect before they offer it. The record is only a reason to do so: the
// store decides each time, and a repaired message is back at once.
package suspects

import (
	"slices"
	"sync"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/mailbox"
)

// maxMessages limits a Set: a lost disk can affect millions.
const maxMessages = 10_000

// A Key identifies a message.
type Key struct {
	Box mailbox.ID
	UID imap.UID
}

// A Message is a suspect.
type Message struct {
	Key
	// User and Mailbox are the names under which a client has asked for the message.
	User, Mailbox string
	// Damaged means that the built-in store has called the message damaged. Otherwise an outage may be the cause.
	Damaged bool
}

// A Set has the suspects of a node. It is safe for concurrent use, and its zero value is empty.
type Set struct {
	mu      sync.Mutex
	entries lru.Map[Key, entry]
}

type entry struct {
	Message
	failedAt time.Time
}

// Add records that reading a message has just failed.
func (s *Set) Add(m Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	*s.entries.Limited(m.Key, maxMessages) = entry{Message: m, failedAt: time.Now()}
}

// Remove forgets a message that has been read to its end, or no longer exists.
func (s *Set) Remove(k Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries.Remove(k)
}

// Has reports whether a message is a suspect.
func (s *Set) Has(k Key) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.entries.Get(k) != nil
}

// In returns the suspects in a mailbox, the least recently used first.
func (s *Set) In(box mailbox.ID) []Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []Message
	for k, e := range s.entries.All() {
		if k.Box == box {
			list = append(list, e.Message)
		}
	}
	slices.Reverse(list)
	return list
}

// DamagedSince returns the messages that were found damaged after a time, in no particular order.
func (s *Set) DamagedSince(since time.Time) []Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	var list []Message
	for _, e := range s.entries.All() {
		if e.Damaged && e.failedAt.After(since) {
			list = append(list, e.Message)
		}
	}
	return list
}
