package sqlite

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// lookups keeps the results of Lookup, because clients ask for the state of the same mailboxes
// again and again.
//
// A result is never older than the messages that other reads return. From the moment when the
// writer begins to change an account until the events of this change are published, Lookup reads
// the database. Publishing brings the kept results up to date.
//
// The accounts are in two generations. When the young one is full, or lookupsLife old, it becomes
// the old one, and the previous old one is dropped. An account that is looked up again returns to
// the young generation.
type lookups struct {
	limit int // mailboxes in a generation

	mu         sync.Mutex
	young, old map[mailbox.AccountID][]mailstore.Info
	size       int // mailboxes that were added to the young generation
	timer      *time.Timer
	begun      uint64 // number of changes that the writer has begun
	ended      uint64 // number of the first of them that are published or have failed
	states     [1024]accountState
}

// lookupsLife is the shortest time for which lookups with enough room keep a result that is not
// used.
const lookupsLife = time.Minute

const (
	lookupBytes = 200 // approximate memory of one result
	lookupsEach = 100 // most results of one account; each search compares all of them
)

// Several accounts share an accountState, so their number is fixed.
type accountState struct {
	begun   uint64 // value of lookups.begun with the last change
	version uint32 // a result that was read under another version may be outdated
}

func newLookups(memory int) *lookups { return &lookups{limit: max(1, memory/2/lookupBytes)} }

func (l *lookups) state(account mailbox.AccountID) *accountState {
	return &l.states[int(binary.BigEndian.Uint16(account[:]))%len(l.states)]
}

// find returns a kept result. If there is none, the caller reads the database and passes the
// returned version to keep.
func (l *lookups) find(account mailbox.AccountID, name string) (_ mailstore.Info, version uint32, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.state(account)
	if state.begun <= l.ended {
		list := l.of(account)
		if i := indexOf(list, name); i >= 0 {
			return list[i], state.version, true
		}
	}
	return mailstore.Info{}, state.version, false
}

func indexOf(list []mailstore.Info, name string) int {
	for i := range list { // without copying the elements, as slices.IndexFunc would
		if list[i].Name == name {
			return i
		}
	}
	return -1
}

// of returns the kept mailboxes of an account, which then belongs to the young generation. The
// caller holds mu.
func (l *lookups) of(account mailbox.AccountID) []mailstore.Info {
	list, ok := l.young[account]
	if !ok {
		list, ok = l.old[account]
		if ok {
			delete(l.old, account)
			l.set(account, list, len(list))
		}
	}
	return list
}

// set replaces the kept mailboxes of an account in the young generation. added is how many of
// them are new there. The caller holds mu.
func (l *lookups) set(account mailbox.AccountID, list []mailstore.Info, added int) {
	l.size += added
	if l.size > l.limit {
		l.old, l.young, l.size = l.young, nil, len(list)
		delete(l.old, account)
	}
	if l.young == nil {
		l.young = make(map[mailbox.AccountID][]mailstore.Info)
	}
	l.young[account] = list
	if l.timer == nil {
		l.timer = time.AfterFunc(lookupsLife, l.age)
	}
}

// keep adds a result, unless it may be outdated.
func (l *lookups) keep(info mailstore.Info, version uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.state(info.Account)
	if state.begun > l.ended || state.version != version {
		return
	}
	list := l.of(info.Account)
	if len(list) < lookupsEach && indexOf(list, info.Name) < 0 {
		l.set(info.Account, append(list, info), 1)
	}
}

// begin is called by the writer before it commits a change of an account.
func (l *lookups) begin(account mailbox.AccountID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun++
	state := l.state(account)
	state.begun = l.begun
	state.version++
}

// started returns the number of changes that the writer has begun, for end.
func (l *lookups) started() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.begun
}

// end is called after a commit, when its events are published. started is the number of changes
// that had begun before the commit. Changes of a failed transaction end with the next commit.
func (l *lookups) end(started uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = started
}

// published brings the results up to date with committed events.
func (l *lookups) published(events []mailbox.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range events {
		if e := &events[i]; e.Kind == mailbox.EventChanged {
			l.apply(e.Change)
		} else {
			l.drop(e.Account)
		}
	}
}

// apply changes the kept state of a mailbox. The caller holds mu.
func (l *lookups) apply(c *mailbox.Change) {
	l.state(c.Account).version++
	for _, list := range [][]mailstore.Info{l.young[c.Account], l.old[c.Account]} {
		for i := range list {
			if info := &list[i]; info.ID == c.Mailbox {
				if c.Truncated || info.ModSeq != c.Prev {
					l.drop(c.Account)
					return
				}
				info.ModSeq, info.Counts = c.ModSeq, c.Counts
			}
		}
	}
}

// forget drops the results of an account.
func (l *lookups) forget(account mailbox.AccountID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drop(account)
}

func (l *lookups) drop(account mailbox.AccountID) {
	l.state(account).version++
	delete(l.young, account)
	delete(l.old, account)
}

// clear drops all results.
func (l *lookups) clear() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.young, l.old, l.size = nil, nil, 0
	for i := range l.states {
		l.states[i].version++
	}
}

// age drops the old generation, and the young one takes its place.
func (l *lookups) age() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.old, l.young, l.size = l.young, nil, 0
	if len(l.old) == 0 {
		l.timer = nil
		return
	}
	l.timer.Reset(lookupsLife)
}
