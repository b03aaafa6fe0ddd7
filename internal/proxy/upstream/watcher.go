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
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A mailboxWatcher watches one mailbox for the clients of one session, and publishes the changes that
// its syncer finds. It always asks the pool for a connection, and waits in IDLE while it has one.
// While it has none, its accountWatcher tells it of changes, and it borrows one for each resync.
//
// watcherState.next decides on each step, and run takes it.
type mailboxWatcher struct {
	host    host
	group   *accountWatcher
	box     *box
	name    string // Starling's, not the server's
	syncer  syncer
	inIdle  atomic.Bool // with a connection it uses IDLE, not NOOP
	failing atomic.Bool // its last attempt has failed
	// unfollowed is set if a command has used the mailbox on a connection without a backlog.
	unfollowed atomic.Bool
	backlog    atomic.Pointer[backlog] // of the connection that it has released last; may be nil

	// Owned by the watcher's goroutine. A watcher that waits on a connection has none: see run.
	connection watcherConnection
	pacer      pacer

	// The method stop cancels the context stopping: then the current IDLE ends, and no new
	// operation begins. ctx is the context of operations. It ends a little later, so that the
	// connection can be used again.
	ctx, stopping       context.Context
	abort, markStopping context.CancelFunc // of ctx and stopping
	work                *sync.WaitGroup
	done                chan struct{}

	mu        sync.Mutex
	alarm     alarm
	borrowing *connpool.Ticket // the request for a connection for one resync; may be nil
	unpolled  resyncRequest    // no NOOP has been sent for it yet
	polled    resyncRequest    // the next resync serves it
	reported  bool             // the server has reported a change
	resolving bool             // a resync is running for a report or an urgent request
	announced bool             // the progress was published since the session became the publisher
	selected  bool             // a client has selected the mailbox
	ended     bool             // requests fail from now on
}

// A resyncRequest combines the requests for a resync. They suspect changes that the server has not
// reported, so a NOOP must precede the resync.
type resyncRequest struct {
	made    bool
	callers []chan resyncResult
	urgency urgency
	written imap.UIDSet // messages that clients have written
	reopen  bool        // the mailbox must be selected again
	hinted  bool        // a hint has caused it
	// inBacklog means that the backlog has all changes in question, so that no NOOP is needed.
	inBacklog bool
}

// add adds other requests.
func (r *resyncRequest) add(other resyncRequest) {
	r.made = r.made || other.made
	r.callers = append(r.callers, other.callers...)
	r.urgency = max(r.urgency, other.urgency)
	r.reopen = r.reopen || other.reopen
	r.hinted = r.hinted || other.hinted
	if len(other.written) > 0 {
		r.written = bounded(append(r.written, other.written...))
	}
}

// take returns the requests, and leaves none.
func (r *resyncRequest) take() resyncRequest {
	taken := *r
	*r = resyncRequest{}
	return taken
}

// answer gives the result to all callers.
func (r *resyncRequest) answer(result resyncResult) {
	for _, c := range r.callers {
		c <- result
	}
	r.callers = nil
}

// A host is the part of a Store that a watcher uses. Its methods do not block.
type host interface {
	publishChange(b *box, c *mailbox.Change)
	// showChange gives clients a Change that will be published soon. It reports whether there are any.
	showChange(b *box, c *mailbox.Change) bool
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
		name:   toLocalName(b.name, b.session.delimiter),
		syncer: f,
		done:   make(chan struct{}),
		pacer:  pacer{record: b.session.idleRecord(), interval: group.o.Current().PollMin, compared: time.Now()},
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
	if f, ok := w.syncer.(*mirrorSyncer); ok {
		f.updateBaseline()
	}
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
	timer := time.AfterFunc(w.box.session.CheckTimeout(), func() {
		// An operation that is cut off would cost the connection, which clients may still need.
		if w.box.session.Clients() == 0 {
			w.abort()
		}
	})
	context.AfterFunc(w.ctx, func() { timer.Stop() })
}

// end ends the context stopping, and the current wait.
func (w *mailboxWatcher) end() {
	w.markStopping()
	w.wakeUp()
}

// requestResync waits for a resync that begins after the call, and that checks the written messages
// even if the server has reported nothing.
//
// It returns the resulting Change, which is already published, or nil if nothing has changed. It
// also returns the progress up to which all changes are published. If ctx ends first, the error has
// the kind Unavailable.
func (w *mailboxWatcher) requestResync(ctx context.Context, written imap.UIDSet) (*mailbox.Change, progress, error) {
	return w.awaitResync(ctx, resyncRequest{written: written})
}

// awaitResync is requestResync with a request.
func (w *mailboxWatcher) awaitResync(ctx context.Context, r resyncRequest) (*mailbox.Change, progress, error) {
	w.box.session.server.resyncs.Add(1)
	r.urgency = urgent
	result := w.await(ctx, r)
	return result.change, result.at, result.err
}

// requestPoll is requestResync for a caller that knows of no change.
func (w *mailboxWatcher) requestPoll(ctx context.Context) (progress, error) {
	result := w.await(ctx, resyncRequest{})
	return result.at, result.err
}

func (w *mailboxWatcher) await(ctx context.Context, r resyncRequest) resyncResult {
	me := make(chan resyncResult, 1)
	r.callers = append(r.callers, me)
	w.request(r)
	w.hurryBorrowing()
	select {
	case result := <-me:
		return result
	case <-ctx.Done():
	}
	isMe := func(c chan resyncResult) bool { return c == me }
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unpolled.callers = slices.DeleteFunc(w.unpolled.callers, isMe)
	w.polled.callers = slices.DeleteFunc(w.polled.callers, isMe)
	return resyncResult{err: unavailable(context.Cause(ctx))}
}

// scheduleResync makes the watcher resync and check messages that clients have written, but does not wait.
func (w *mailboxWatcher) scheduleResync(written imap.UIDSet) {
	w.request(resyncRequest{urgency: urgent, written: written})
}

// recheck makes the watcher find out whether its mailbox still exists.
func (w *mailboxWatcher) recheck() { w.request(resyncRequest{urgency: urgent, reopen: true}) }

func (w *mailboxWatcher) request(r resyncRequest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		r.answer(resyncResult{err: unavailable(errStopped)})
		return
	}
	r.made = true
	if r.inBacklog {
		w.polled.add(r)
	} else {
		w.unpolled.add(r)
	}
	w.alarm.ring()
}

// hasRequests reports whether a resync must look for changes that the server has not reported. w may be nil.
func (w *mailboxWatcher) hasRequests() bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.unpolled.made
}

// hasUnpublished reports whether a client, a hint or the server has announced a change that the watcher has
// not published yet.
func (w *mailboxWatcher) hasUnpublished() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.resolving || w.reported || max(w.unpolled.urgency, w.polled.urgency) > notUrgent
}

// hasUnservedHint reports whether a hint still waits for its resync.
func (w *mailboxWatcher) hasUnservedHint() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.unpolled.hinted || w.polled.hinted
}

// setSelected says whether a client has selected the mailbox.
func (w *mailboxWatcher) setSelected(selected bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.selected != selected {
		w.selected = selected
		w.alarm.ring()
	}
}

// wakeUp makes the watcher decide on its next step again.
func (w *mailboxWatcher) wakeUp() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.alarm.ring()
}

// onUpdate receives the unsolicited responses on the watcher's connection.
func (w *mailboxWatcher) onUpdate(u imapclient.Update) { w.noteUpdate(u) }

// noteUpdate is onUpdate, and reports whether u shows a change.
func (w *mailboxWatcher) noteUpdate(u imapclient.Update) bool {
	changed := w.syncer.update(u)
	if changed {
		w.noteReport()
	}
	return changed
}

func (w *mailboxWatcher) noteReport() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reported = true
	w.alarm.ring()
}

// refuseResyncs makes all further requests fail, and answers waiting callers with errStopped.
func (w *mailboxWatcher) refuseResyncs() {
	w.mu.Lock()
	w.ended = true
	w.mu.Unlock()
	w.failCallers(unavailable(errStopped))
}

// failCallers answers all waiting callers with err.
func (w *mailboxWatcher) failCallers(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unpolled.answer(resyncResult{err: err})
	w.polled.answer(resyncResult{err: err})
}

// announce publishes the watcher's progress, at its start and when its session has become the
// publisher. Receivers that lack changes then ask for them.
func (w *mailboxWatcher) announce() {
	w.mu.Lock()
	due := !w.announced
	w.announced = true
	w.mu.Unlock()
	if due {
		w.host.publishChange(w.box, w.box.progressChange(w.syncer.at()))
	}
}

// announceAgain makes the watcher resync, and call announce.
func (w *mailboxWatcher) announceAgain() {
	w.mu.Lock()
	announced := w.announced
	w.announced = false
	w.mu.Unlock()
	if announced {
		w.scheduleResync(nil)
	}
}

// knows reports whether the watcher has published all changes up to status, which may be nil.
// Without mod-sequences it cannot know that. Any goroutine may call it.
func (w *mailboxWatcher) knows(status *imapclient.StatusData) bool {
	native, ok := w.syncer.(*nativeSyncer)
	if !ok || status == nil || status.HighestModSeq == 0 {
		return false
	}
	replaced := status.UIDValidity != 0 && status.UIDValidity != w.box.uidValidity
	return !replaced && status.HighestModSeq <= native.at().modseq && status.UIDNext <= native.n.at().uidNext
}

// log returns a new logger, because one for each watcher would take much memory.
func (w *mailboxWatcher) log() *zerolog.Logger {
	return new(w.group.log().With().Str("mailbox", w.box.name).Logger())
}

// logSeldom logs text. If the same text was logged a moment ago for another mailbox of the server,
// it uses DebugLevel: when a server goes down, the watchers of all its mailboxes log the same text.
func (w *mailboxWatcher) logSeldom(level zerolog.Level, err error, text string) {
	if due, _ := w.box.session.server.lines.Due(text); !due {
		level = zerolog.DebugLevel
	}
	w.log().WithLevel(level).Err(err).Msg(text)
}
