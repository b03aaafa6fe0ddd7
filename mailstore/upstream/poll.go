package upstream

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/internal/tracing"
	"github.com/starling-mail/starling/mailbox"
)

// A client's NOOP must show what a direct NOOP would show. So the mailbox's watcher sends NOOP itself,
// and publishes the reported changes before the client gets its answer. This is a poll. Unlike a
// resync, it asks nothing more if the server reports nothing.

// A pollRound is one poll for all callers that have arrived before it is sent.
type pollRound struct {
	done chan struct{} // closed when the other fields are set
	at   progress      // all changes up to it are published
	err  error
}

func newPollRound() *pollRound { return &pollRound{done: make(chan struct{})} }

func (r *pollRound) finish(at progress, err error) {
	r.at, r.err = at, err
	close(r.done)
}

func (r *pollRound) wait(ctx context.Context) (progress, error) {
	select {
	case <-r.done:
		return r.at, r.err
	case <-ctx.Done():
		return progress{}, unavailable(context.Cause(ctx))
	}
}

// errServerFailed means that the mailbox's leader has tried to poll the server, without success.
var errServerFailed = errors.New("the mailbox's leader gets no answer from the server")

// Poll implements mailstore.Poller.
func (r remote) Poll(ctx context.Context, id mailbox.ID) (*mailbox.Change, error) {
	tracing.AskServer(ctx)
	s := r.store
	b, err := s.box(id, "poll mailbox")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.answerTimeout(b))
	defer cancel()
	poll := s.pollTogether
	if leader, _ := s.table.Leader(id); leader == s.o.Peers.Self() {
		poll = s.poll // the watcher has rounds of its own
	}
	at, err := poll(ctx, b)
	if err != nil {
		return nil, err
	}
	return b.hint(at), nil
}

// pollTogether is poll with one request at a time for all sessions of this node.
func (s *Store) pollTogether(ctx context.Context, b *box) (progress, error) {
	b.mu.Lock()
	round, previous := b.nextPoll, b.sentPoll
	first := round == nil
	if first {
		round = newPollRound()
		b.nextPoll = round
	}
	b.mu.Unlock()
	if !first {
		return round.wait(ctx)
	}
	if previous != nil {
		<-previous.done
	}
	b.mu.Lock()
	b.nextPoll, b.sentPoll = nil, round
	b.mu.Unlock()
	round.finish(s.poll(ctx, b))
	return round.at, round.err
}

// poll lets the mailbox's leader poll the server. If the leader does not answer, it waits for the
// next one.
func (s *Store) poll(ctx context.Context, b *box) (at progress, err error) {
	giveUp := time.Now().Add(s.failoverTimeout(b))
	for {
		leader, ok := s.table.Leader(b.ID)
		switch {
		case !s.isCurrent(b):
			return at, errNoBox("poll mailbox")
		case !ok:
			return at, unavailable(errStopped)
		case leader == s.o.Peers.Self():
			at, err = b.pollHere(ctx)
		default:
			at, err = s.askPoll(ctx, leader, b)
		}
		if err == nil {
			return at, nil
		}
		ended := pause.Sleep(ctx, leaderPause) != nil || time.Now().After(giveUp)
		if now, _ := s.table.Leader(b.ID); ended || now == leader && errors.Is(err, errServerFailed) {
			return at, err
		}
	}
}

// pollHere waits for the next poll of this node's watcher.
func (b *box) pollHere(ctx context.Context) (progress, error) {
	w := b.currentWatcher()
	if w == nil {
		return progress{}, unavailable(errStopped)
	}
	return w.requestPoll().wait(ctx)
}

// askPoll asks another node for a poll.
func (s *Store) askPoll(ctx context.Context, leader string, b *box) (progress, error) {
	p, err := s.askLeader(ctx, b, leader, appendID([]byte{ask.Poll}, b.ID))
	if err != nil { // nodes of older versions can only resync
		c, err := s.resync(ctx, b, nil)
		if err != nil || c == nil {
			return progress{}, unavailable(cmp.Or(err, errStopped))
		}
		return progress{c.Line, c.ModSeq}, nil
	}
	at := progress{p.epoch(), p.modSeq()}
	err = p.End()
	if err == nil && at.modseq == 0 {
		err = errServerFailed
	}
	if err != nil {
		return progress{}, unavailable(err)
	}
	return at, nil
}

// answerPoll answers a request that askPoll has sent from another node. The progress 0 stands for
// errServerFailed.
func (s *Store) answerPoll(ctx context.Context, p *parser) ([]byte, error) {
	id := p.id()
	if err := p.End(); err != nil {
		return nil, err
	}
	b, err := s.box(id, "answer")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.answerTimeout(b))
	defer cancel()
	at, err := b.pollHere(ctx)
	if err != nil && !errors.Is(err, errServerFailed) {
		return nil, err
	}
	return appendModSeq(appendEpoch(nil, at.epoch), at.modseq), nil
}

// requestPoll returns a round whose NOOP is sent after the call.
func (w *mailboxWatcher) requestPoll() *pollRound {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		r := newPollRound()
		r.finish(progress{}, unavailable(errStopped))
		return r
	}
	if w.nextPoll == nil {
		w.nextPoll = newPollRound()
		w.interrupt()
	}
	return w.nextPoll
}

// sendPoll closes the next round, and reports whether there is one. The caller then asks the server.
func (w *mailboxWatcher) sendPoll() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.nextPoll == nil {
		return false
	}
	w.sentPolls = append(w.sentPolls, w.nextPoll)
	w.nextPoll = nil
	return true
}

// finishPolls answers the rounds that were sent, and reports whether there were any. A round whose
// connection has broken is not answered at once: the next connection may succeed.
func (w *mailboxWatcher) finishPolls(at progress, err error) bool {
	w.mu.Lock()
	sent := w.sentPolls
	w.sentPolls = nil
	w.mu.Unlock()
	for _, r := range sent {
		r.finish(at, err)
	}
	return len(sent) > 0
}

// polled reports whether callers wait for a poll. mu is held.
func (w *mailboxWatcher) polled() bool { return w.nextPoll != nil || len(w.sentPolls) > 0 }
