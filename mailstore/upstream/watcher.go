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

	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/connpool/scheduler"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/mailstore/upstream/pool"
)

// A mailboxWatcher watches one mailbox for the clients of one session, and publishes the changes that
// its syncer finds. It always asks the pool for a connection, and waits in IDLE while it has one.
// While it has none, its accountWatcher tells it of changes, and it borrows one for each resync.
type mailboxWatcher struct {
	host    host
	group   *accountWatcher
	box     *box
	name    string // Starling's, not the server's
	syncer  syncer
	o       *pool.Options
	inIdle  atomic.Bool // with a connection it uses IDLE, not NOOP
	failing atomic.Bool // its last attempt has failed

	// Owned by the watcher's goroutine. A watcher that waits on a connection has none: see run.
	ticket    *connpool.Ticket  // for a connection to wait on; nil while it has one, or backs off
	requested scheduler.Request // of ticket
	backlog   *backlog          // of the connection that it has released last; may be nil
	pacer     pacer
	failures  int       // attempts in a row that have failed
	restUntil time.Time // no resync begins earlier, unless a client waits

	// The method stop cancels the context stopping: then the current IDLE ends, and no new
	// operation begins. ctx is the context of operations. It ends a little later, so that the
	// connection can be used again.
	ctx, stopping       context.Context
	abort, markStopping context.CancelFunc // of ctx and stopping
	work                *sync.WaitGroup
	done                chan struct{}

	mu        sync.Mutex
	waiters   []chan resyncResult // callers of requestResync that wait for the next resync
	written   imap.UIDSet         // messages that clients have written
	nextPoll  *pollRound          // its callers wait for the next NOOP; nil: there are none
	sentPolls []*pollRound        // their callers wait until the reported changes are published
	news      urgency             // of the next resync
	reopen    bool                // the next resync must select the mailbox again
	announced bool                // the progress was published since the session became the publisher
	selected  bool                // a client has selected the mailbox
	wake      context.CancelFunc  // ends IDLE or a pause; nil if there is neither
	woken     bool                // see wakeUp
	ended     bool                // requestResync fails from now on
}

// An urgency says when a watcher must resync.
type urgency uint8

const (
	noNews urgency = iota
	later          // when it has a connection again
	urgent         // now, on any connection
)

// A host is the part of a Store that a watcher uses. Its methods do not block.
type host interface {
	publishChange(b *box, c *mailbox.Change)
	// failingChanged reports a new value of mailboxWatcher.failing.
	failingChanged(b *box)
	// gone reports that the mailbox was deleted or replaced, and that its watcher has ended. The
	// host publishes an event of the given kind: EventDeleted or EventUIDValidityChanged.
	gone(b *box, kind mailbox.EventKind)
}

// A resyncResult is the result of a resync.
type resyncResult struct {
	change *mailbox.Change // nil: nothing has changed
	at     progress        // of the last published change
	err    error
}

// errStopped is the error of requestResync after the watcher has ended.
var errStopped = errors.New("mailbox is not watched here any more")

// newMailboxWatcher returns a watcher of b, which takes over one use of group. The caller must call
// start, and later stop.
func newMailboxWatcher(h host, group *accountWatcher, b *box, f syncer) *mailboxWatcher {
	w := &mailboxWatcher{
		host:   h,
		group:  group,
		box:    b,
		name:   swapDelimiters(b.name, b.account.delimiter),
		syncer: f,
		o:      group.o,
		done:   make(chan struct{}),
		pacer:  pacer{record: b.account.idleRecord(), interval: group.o.Current().PollMin, compared: time.Now()},
	}
	w.inIdle.Store(group.idles)
	w.ctx, w.abort = context.WithCancel(context.Background())
	w.stopping, w.markStopping = context.WithCancel(context.Background())
	return w
}

// start starts the watcher, and counts it in work until it has ended.
func (w *mailboxWatcher) start(work *sync.WaitGroup) {
	w.work = work
	w.work.Add(1)
	w.group.add(w)
	go w.run()
}

// finish is the watcher's last step.
func (w *mailboxWatcher) finish() {
	w.cancelTicket()
	w.abandonBacklog()
	w.refuseResyncs()
	w.abort()
	w.group.remove(w)
	close(w.done)
	w.work.Done()
}

// stop tells the watcher to end, but does not wait. The channel done is closed when the watcher has
// ended. An unresponsive server can delay this.
func (w *mailboxWatcher) stop() {
	w.end()
	w.refuseResyncs()
	timer := time.AfterFunc(w.box.account.CheckTimeout(), func() {
		// An operation that is cut off would cost the connection, which clients may still need.
		if w.box.account.Clients() == 0 {
			w.abort()
		}
	})
	context.AfterFunc(w.ctx, func() { timer.Stop() })
}

// end ends the context stopping, and the current pause.
func (w *mailboxWatcher) end() {
	w.markStopping()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.interrupt()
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
		if len(w.written) > 0 { // these messages must still be checked
			w.news = urgent
		}
		return nil, progress{}, unavailable(context.Cause(ctx))
	}
}

// remind makes the watcher resync and check messages that clients have written, but does not wait.
func (w *mailboxWatcher) remind(written imap.UIDSet) { w.noteNews(urgent, written) }

// remindLater is remind for a resync that must not delay the commands of clients.
func (w *mailboxWatcher) remindLater(written imap.UIDSet) { w.noteNews(later, written) }

func (w *mailboxWatcher) noteNews(u urgency, written imap.UIDSet) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(written) > 0 {
		w.written = bounded(append(w.written, written...))
	}
	w.news = max(w.news, u)
	w.interrupt()
}

// recheck makes the watcher find out whether its mailbox still exists.
func (w *mailboxWatcher) recheck() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.news, w.reopen = urgent, true
	w.interrupt()
}

// setSelected says whether a client has selected the mailbox.
func (w *mailboxWatcher) setSelected(selected bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.selected != selected {
		w.selected, w.woken = selected, true
		w.interrupt()
	}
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
	w.remind(nil)
	return true
}

// hasNews reports whether a resync is due because of a report or a write.
func (w *mailboxWatcher) hasNews() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.news != noNews || len(w.waiters) > 0
}

// demands returns whether callers of requestResync or requestPoll are waiting, and the urgency of the
// other news.
func (w *mailboxWatcher) demands() (callers bool, news urgency) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.waiters) > 0 || w.polled(), w.news
}

// A resyncJob is the work for one resync.
type resyncJob struct {
	waiters []chan resyncResult
	written imap.UIDSet
	news    bool
	reopen  bool
}

// takeJob returns the work that has accumulated since the last call.
func (w *mailboxWatcher) takeJob() resyncJob {
	w.mu.Lock()
	defer w.mu.Unlock()
	job := resyncJob{w.waiters, w.written, w.news != noNews, w.reopen}
	w.waiters = nil
	w.written = nil
	w.news = noNews
	w.reopen = false
	return job
}

// returnWaiters undoes a part of takeJob, so that the next resync answers these callers.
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
	w.failCallers(unavailable(errStopped))
}

// failCallers answers all waiting callers of requestResync and requestPoll with err.
func (w *mailboxWatcher) failCallers(err error) {
	w.mu.Lock()
	waiters := w.waiters
	w.waiters = nil
	w.mu.Unlock()
	answerWaiters(waiters, resyncResult{err: err})
	w.beginPolls() // so that finishPolls answers the next round too
	w.finishPolls(progress{}, err)
}

func answerWaiters(waiters []chan resyncResult, result resyncResult) {
	for _, c := range waiters {
		c <- result
	}
}

// beginPause returns a context that ends after d, or earlier if a caller arrives, or there are news that
// are more urgent than known. It returns nil if that is so already. Otherwise endPause must follow.
func (w *mailboxWatcher) beginPause(d time.Duration, known urgency) (until context.Context) {
	if d <= 0 {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.news > known || w.woken || len(w.waiters) > 0 || w.polled() {
		w.woken = false
		return nil
	}
	// As a child of stopping, until would cost each idle mailbox a map and a channel.
	until, w.wake = context.WithTimeout(context.Background(), d)
	if w.stopping.Err() != nil {
		w.wake()
	}
	return until
}

func (w *mailboxWatcher) endPause() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wake()
	w.wake = nil
}

// log returns a new logger, because one for each watcher would take much memory.
func (w *mailboxWatcher) log() *zerolog.Logger {
	return new(w.group.log().With().Str("mailbox", w.box.name).Logger())
}

// logSeldom logs text. If the same text was logged a moment ago for another mailbox of the server,
// it uses DebugLevel: when a server goes down, the watchers of all its mailboxes log the same text.
func (w *mailboxWatcher) logSeldom(level zerolog.Level, err error, text string) {
	if due, _ := w.box.account.server.lines.Due(text); !due {
		level = zerolog.DebugLevel
	}
	w.log().WithLevel(level).Err(err).Msg(text)
}

// rest waits for the end of a pause; see beginPause.
func (w *mailboxWatcher) rest(d time.Duration, known urgency) {
	if until := w.beginPause(d, known); until != nil {
		<-until.Done()
		w.endPause()
	}
}
