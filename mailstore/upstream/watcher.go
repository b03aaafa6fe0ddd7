package upstream

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// A mailboxWatcher watches one mailbox that this node leads, and publishes the changes that its
// syncer finds. Its accountWatcher decides whether it waits in IDLE on a connection of its own, or
// for reports from NOTIFY and polls.
type mailboxWatcher struct {
	host    host
	group   *accountWatcher
	box     *box
	syncer  syncer
	o       *pool.Options
	log     zerolog.Logger
	inIdle  atomic.Bool // on its own connection it uses IDLE, not NOOP
	failing atomic.Bool // its last attempt has failed

	// Owned by the watcher's goroutine.
	announced bool      // this node's progress was published
	failures  int       // attempts in a row that have failed
	stale     bool      // there may be changes that no report will show
	synced    time.Time // when the syncer's begin last succeeded
	restUntil time.Time // no resync for reports begins earlier
	offered   time.Time // see noteLimit

	// The method stop cancels the context stopping: then the current IDLE ends, and no new
	// operation begins. ctx is the context of operations. It ends a little later, so that the
	// connection can be used again.
	ctx, stopping context.Context
	end           context.CancelFunc
	done          chan struct{}

	mu         sync.Mutex
	waiters    []chan resyncResult // callers of requestResync that wait for the next resync
	written    imap.UIDSet         // messages that these callers have written
	nextPoll   *pollRound          // its callers wait for the next NOOP; nil: there are none
	sentPolls  []*pollRound        // their callers wait until the reported changes are published
	news       bool                // the server has reported changes since the last resync began
	wake       context.CancelFunc  // ends IDLE or a pause; nil if there is neither
	woken      bool                // see wakeUp
	ended      bool                // requestResync fails from now on
	mayConnect bool                // it may have a connection of its own
	connectAt  time.Time           // it does not ask for one earlier
}

// A host is the part of a Store that a watcher uses. Its methods do not block.
type host interface {
	publish(events []mailbox.Event)
	// able tells the host whether this node can watch a mailbox that it leads.
	able(box mailbox.ID, able bool)
	// gone reports that the mailbox was deleted or replaced, and that its watcher has ended. The
	// host publishes an event of the given kind: EventDeleted or EventUIDValidityChanged.
	gone(b *box, kind mailbox.EventKind)
	// endSessions reports that the server refuses the user's credentials on this node, and that the
	// watcher has ended.
	endSessions(b *box)
}

// A resyncResult is the result of a resync.
type resyncResult struct {
	change *mailbox.Change // nil: nothing has changed
	at     progress        // of the last published change
	err    error
}

// errStopped is the error of requestResync after the watcher has ended.
var errStopped = errors.New("mailbox is not watched here any more")

// newMailboxWatcher starts a watcher of b, which takes over one use of group. The WaitGroup work
// waits for its goroutine. The caller must call stop, unless the watcher has reported that b is gone.
func newMailboxWatcher(h host, group *accountWatcher, b *box, f syncer, work *sync.WaitGroup) *mailboxWatcher {
	w := &mailboxWatcher{
		host:    h,
		group:   group,
		box:     b,
		syncer:  f,
		o:       group.o,
		done:    make(chan struct{}),
		log:     group.log.With().Str("mailbox", b.name).Logger(),
		stale:   true,
		offered: time.Now(),
	}
	w.stopping, w.end = context.WithCancel(context.Background())
	ctx, cancel := withGrace(w.stopping, w.o.CheckTimeout)
	w.ctx = ctx
	work.Go(func() {
		defer close(w.done)
		group.add(w)
		defer group.remove(w)
		defer cancel()
		w.run()
	})
	return w
}

// stop tells the watcher to end, but does not wait. The channel done is closed when the watcher has
// ended. An unresponsive server can delay this for Options.CheckTimeout.
func (w *mailboxWatcher) stop() {
	w.end()
	w.refuseResyncs()
}

// requestResync waits for a resync that begins after the call, and that checks the written messages
// even if the server has reported nothing.
//
// It returns the resulting Change, which is already published, or nil if nothing has changed. It
// also returns the progress up to which all changes are published. If ctx ends first, the error has
// the kind Unavailable.
func (w *mailboxWatcher) requestResync(ctx context.Context, written imap.UIDSet) (*mailbox.Change, progress, error) {
	me := make(chan resyncResult, 1)
	w.mu.Lock()
	if w.ended {
		w.mu.Unlock()
		return nil, progress{}, unavailable(errStopped)
	}
	w.waiters = append(w.waiters, me)
	w.written = bounded(append(w.written, written...))
	w.box.account.server.resyncs.Add(1)
	w.interrupt()
	w.mu.Unlock()
	select {
	case s := <-me:
		return s.change, s.at, s.err
	case <-ctx.Done():
		w.mu.Lock()
		defer w.mu.Unlock()
		w.waiters = slices.DeleteFunc(w.waiters, func(c chan resyncResult) bool { return c == me })
		w.news = w.news || len(w.written) > 0 // the written messages must still be checked
		return nil, progress{}, unavailable(context.Cause(ctx))
	}
}

// remind makes the watcher check messages that clients have written, but does not wait for that.
func (w *mailboxWatcher) remind(written imap.UIDSet) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.written = bounded(append(w.written, written...))
	w.news = true
	w.interrupt()
}

// wakeUp ends the current or the next pause, without a reason for a resync.
func (w *mailboxWatcher) wakeUp() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.woken = true
	w.interrupt()
}

// interrupt ends IDLE or a pause. mu is held.
func (w *mailboxWatcher) interrupt() {
	if w.wake != nil {
		w.wake()
	}
}

// onUpdate receives the unsolicited responses on the watcher's connection.
func (w *mailboxWatcher) onUpdate(u conn.Update) { w.noteUpdate(u) }

// noteUpdate is onUpdate, and reports whether u shows a change.
func (w *mailboxWatcher) noteUpdate(u conn.Update) bool {
	if !w.syncer.update(u) {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.news = true
	w.interrupt()
	return true
}

// hasNews reports whether a resync is due because of a report or a write.
func (w *mailboxWatcher) hasNews() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.news || len(w.waiters) > 0
}

// takeWaiters returns the callers of requestResync that the next resync will answer, the messages
// that they have written, and whether the server has reported changes. It resets all three.
func (w *mailboxWatcher) takeWaiters() (waiters []chan resyncResult, written imap.UIDSet, news bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	waiters, written, news = w.waiters, w.written, w.news
	w.waiters, w.written, w.news = nil, nil, false
	return waiters, written, news
}

// returnWaiters undoes takeWaiters, so that the next resync answers these callers.
func (w *mailboxWatcher) returnWaiters(waiters []chan resyncResult) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiters = append(waiters, w.waiters...)
}

// refuseResyncs makes all further calls of requestResync fail, and answers waiting callers with
// errStopped.
func (w *mailboxWatcher) refuseResyncs() {
	w.mu.Lock()
	w.ended = true
	w.mu.Unlock()
	waiters, _, _ := w.takeWaiters()
	answerWaiters(waiters, resyncResult{err: unavailable(errStopped)})
	w.sendPoll() // so that finishPolls answers the next round too
	w.finishPolls(progress{}, unavailable(errStopped))
}

func answerWaiters(waiters []chan resyncResult, result resyncResult) {
	for _, c := range waiters {
		c <- result
	}
}

// pause runs f with a context that ends after d, or earlier if there is something to do.
func (w *mailboxWatcher) pause(d time.Duration, f func(until context.Context) error) error {
	until, cancel := context.WithTimeout(w.stopping, d)
	defer cancel()
	w.mu.Lock()
	if d <= 0 || w.news || w.woken || len(w.waiters) > 0 || w.polled() {
		w.woken = false
		w.mu.Unlock()
		return nil
	}
	w.wake = cancel
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.wake = nil
	}()
	return f(until)
}

// logSeldom logs text. If the same text was logged a moment ago for another mailbox of the server,
// it uses DebugLevel: when a server goes down, the watchers of all its mailboxes log the same text.
func (w *mailboxWatcher) logSeldom(level zerolog.Level, err error, text string) {
	if due, _ := w.box.account.server.lines.Due(text); !due {
		level = zerolog.DebugLevel
	}
	w.log.WithLevel(level).Err(err).Msg(text)
}

// rest waits for d, or until there is something to do.
func (w *mailboxWatcher) rest(d time.Duration) {
	_ = w.pause(d, func(until context.Context) error {
		<-until.Done()
		return nil
	})
}
