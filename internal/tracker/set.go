package tracker

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/base/defaults"
	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

// DefaultGapWait is the default time to wait for a missing Change before the store is asked.
const DefaultGapWait = defaults.TrackerGapWait

// DefaultBudget is the default memory for mailboxes without Views and for flag caches, in bytes.
const DefaultBudget = 64 << 20

// DefaultCompareRate is the default number of mailboxes compared with the store in a second.
const DefaultCompareRate = defaults.TrackerCompareRate

// A Source is the part of mailstore.Store that trackers use. The methods are documented there.
type Source interface {
	mailstore.ChangeReader
	mailstore.Watched
	ClaimRecent(ctx context.Context, box mailbox.ID, upTo imap.UID) (imap.UID, error)
	Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error
}

// Options of a Set.
type Options struct {
	Store   Source
	Bus     *eventbus.Bus
	GapWait time.Duration // 0: DefaultGapWait
	// Budget is the memory, in bytes, for the trackers of mailboxes without Views and for all flag
	// caches. If it is exceeded, the least recently used trackers and caches are dropped. 0:
	// DefaultBudget.
	Budget int64
	// CompareRate is the largest number of mailboxes that are read from the store in a second when
	// all watched mailboxes must be compared with it. 0: DefaultCompareRate.
	CompareRate int
	// MaxKeywords is the store's limit for the keywords of a mailbox. A tracker that has seen more asks the
	// store which of them are left. 0: it never asks.
	MaxKeywords int
	Log         zerolog.Logger
}

// A Watcher is notified when its View may have changes to tell.
type Watcher interface {
	// Changed is called after each change that the View has yet to tell, from any goroutine and
	// without any lock held. The session that made the change waits for the call, so Changed must
	// be quick and must not block. Changed may also be called without news, and once more after the
	// View was closed.
	Changed()
}

// A Set holds the trackers of a node. Its methods may be called from any goroutine.
type Set struct {
	Options
	background background
	repairs    atomic.Int32 // number of mailboxes under repair
	comparison comparison
	counters   counters
	pages      sync.Pool // of *mailstore.Page, for reading flags

	repairLines loglimit.Lines

	mu       sync.Mutex
	trackers map[mailbox.ID]*tracker
	used     lru.Map[*tracker, struct{}] // trackers with their memory that counts towards the budget
}

// New returns a Set without trackers. The caller must close it.
func New(o Options) *Set {
	o.GapWait = cmp.Or(o.GapWait, DefaultGapWait)
	o.Budget = cmp.Or(o.Budget, DefaultBudget)
	o.CompareRate = cmp.Or(o.CompareRate, DefaultCompareRate)
	s := &Set{Options: o, trackers: make(map[mailbox.ID]*tracker)}
	s.pages.New = func() any { return new(mailstore.Page) }
	s.background.ctx, s.background.cancel = context.WithCancel(context.Background())
	return s
}

// Close ends all repairs and stops listening. Views that are still open continue to work with the
// last known state.
func (s *Set) Close() {
	s.background.stop()
	s.mu.Lock()
	all := s.trackers
	s.trackers = nil
	s.mu.Unlock()
	for _, t := range all {
		t.registration.Close()
	}
}

// OpenAs returns a View of a mailbox for w. The caller must close the View. The View misses no change
// committed from now on (promise P3 in docs/internals/architecture.md): the tracker listens before
// it loads the mailbox, and reads the changes once more when all nodes know that it listens. Errors
// come from the store: kind NonExistent if there is no such mailbox.
//
// A guest is a user who does not own the mailbox, but may have a private \Seen in it
// (mailstore.PrivateSeen). A zero guest means the owner.
func (s *Set) OpenAs(ctx context.Context, box mailbox.ID, guest mailbox.AccountID, w Watcher) (*View, error) {
	return s.open(ctx, box, guest, w, nil)
}

// Remote describes how to open a mailbox on another server.
type Remote struct {
	Latest bool // always ask the server for the latest changes
	// Reader takes the place of the store while the mailbox is being opened. It is the client's SELECT.
	Reader mailstore.ChangeReader
}

// OpenRemote is OpenAs for a mailbox on another server. It reads no flags for Selected.FirstUnseen, which the
// server tells.
func (s *Set) OpenRemote(ctx context.Context, box mailbox.ID, w Watcher, r Remote) (*View, error) {
	return s.open(ctx, box, mailbox.AccountID{}, w, &r)
}

// open opens a mailbox. remote is nil for the built-in store.
func (s *Set) open(ctx context.Context, box mailbox.ID, guest mailbox.AccountID, w Watcher, remote *Remote) (*View, error) {
	var reader mailstore.ChangeReader = s.Store
	if remote != nil {
		reader = remote.Reader
	}
	for {
		t, err := s.acquire(box)
		if err != nil {
			return nil, err
		}
		if t.ended() != nil {
			// This tracker belongs to a mailbox that was deleted or renumbered. A new tracker gets
			// the current state.
			s.forget(t)
			s.release(t)
			continue
		}
		if remote != nil && remote.Latest {
			t.markStale()
		}
		announced := t.announcement()
		remembered, _ := t.knowledge()
		err = t.reachBy(ctx, reader, 0, 0)
		if _, doubted := t.knowledge(); doubted && err == nil {
			err = t.reachBy(ctx, reader, 0, 0) // a second Snapshot decides
		}
		if err != nil {
			s.release(t)
			if remembered && t.ended() != nil {
				continue // the store contradicts the tracker, but this client knows nothing yet
			}
			return nil, err
		}
		if remote == nil {
			t.findUnseen(ctx)
		}
		v := t.attach(w, guest)
		t.rereadWhenAnnounced(announced)
		return v, nil
	}
}

// acquire returns the tracker of a mailbox and increments its number of users.
func (s *Set) acquire(box mailbox.ID) (*tracker, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.trackers == nil {
		return nil, &mailbox.Error{Kind: mailbox.Unavailable, Op: "open mailbox", Text: "shutting down"}
	}
	t := s.trackers[box]
	if t == nil {
		t = newTracker(s, box)
		s.trackers[box] = t
	}
	t.users++
	if t.users == 1 {
		t.stop = s.Store.Watch(box)
		if t.stop != nil {
			t.markStale()
		}
	}
	return t, nil
}

// release decrements the number of users of t. Without users, a tracker stays and continues to
// listen as long as the budget allows.
func (s *Set) release(t *tracker) {
	idle, cache, useful := t.memory()
	s.mu.Lock()
	t.users--
	last := t.users == 0
	var stop func()
	if last {
		stop, t.stop = t.stop, nil
	}
	if last && !useful {
		s.remove(t) // in the same critical section, so that nobody acquires a tracker that stops listening
	}
	s.mu.Unlock()
	if stop != nil {
		stop()
	}
	switch {
	case useful:
		s.updateMemory(t, idle, cache)
	case last:
		t.registration.Close()
	}
}

// forget removes a tracker that has ended. Its Views continue to use the tracker and return its
// error.
func (s *Set) forget(t *tracker) {
	s.mu.Lock()
	s.remove(t)
	s.mu.Unlock()
	t.registration.Close()
}

// remove removes t from the trackers. The caller holds mu.
func (s *Set) remove(t *tracker) {
	if s.trackers[t.box] == t {
		delete(s.trackers, t.box)
		s.used.Remove(t)
	}
}

// updateMemory marks t as used and records the memory that could be freed: the whole tracker if it
// has no users, and otherwise its flag cache. If the budget is exceeded, updateMemory drops other
// trackers and caches.
func (s *Set) updateMemory(t *tracker, trackerBytes, cacheBytes int64) {
	s.mu.Lock()
	if s.trackers[t.box] == t {
		freeable := cacheBytes
		if t.users == 0 {
			freeable = trackerBytes
		}
		if freeable > 0 {
			s.used.At(t, freeable)
		} else {
			s.used.Remove(t)
		}
	}
	var unused, watched []*tracker
	for s.used.Size() > s.Budget {
		v := s.used.RemoveOldest()
		if v.users == 0 {
			delete(s.trackers, v.box)
			unused = append(unused, v)
		} else {
			watched = append(watched, v)
		}
	}
	s.mu.Unlock()
	for _, v := range unused {
		v.registration.Close()
	}
	for _, v := range watched {
		v.dropCache()
	}
}

// Stats are counts of a Set, since its creation unless stated otherwise.
type Stats struct {
	Trackers int   // current number of mailboxes followed, including those without Views
	Views    int64 // current number
	Bytes    int64 // memory in use now that counts towards the budget

	Gaps    uint64 // Changes that arrived while an earlier one was missing
	Lost    uint64 // times that the bus dropped events of a mailbox
	Loads   uint64 // mailboxes read from the store for the first time
	Repairs uint64 // times that the store was asked for missing Changes
	Resyncs uint64 // times that a whole mailbox was compared with the store
	Failed  uint64 // times that the store could not be read
	// SetBack counts mailboxes whose store had lost changes that clients were told. The clients got
	// BYE. The operator should look into the cause.
	SetBack uint64
}

type counters struct {
	views                                         atomic.Int64
	gaps, lost, loads, repairs, resyncs, failures atomic.Uint64
	setBack                                       atomic.Uint64
}

// Stats returns the current counts.
func (s *Set) Stats() Stats {
	s.mu.Lock()
	out := Stats{Trackers: len(s.trackers), Bytes: s.used.Size()}
	s.mu.Unlock()
	n := &s.counters
	out.Views = n.views.Load()
	out.Gaps, out.Lost, out.Loads = n.gaps.Load(), n.lost.Load(), n.loads.Load()
	out.Repairs, out.Resyncs, out.Failed = n.repairs.Load(), n.resyncs.Load(), n.failures.Load()
	out.SetBack = n.setBack.Load()
	return out
}

// knowledge reports whether t has loaded the mailbox, and whether expunged messages seem to exist
// again.
func (t *tracker) knowledge() (loaded, doubted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.loaded, len(t.revived) > 0
}
