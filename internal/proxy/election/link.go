package election

import (
	"context"
	"errors"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/mailbox"
)

// A link has the entries that wait to be sent to a node. It exists while a goroutine sends them,
// one request at a time. Election.mu guards it.
type link struct {
	unsent map[topic]entry
}

// A topic identifies the entries of which only the latest one matters.
type topic struct {
	op  operation
	box mailbox.ID
}

func (n entry) topic() topic {
	if n.op == opRelease {
		return topic{op: opClaim, box: n.box}
	}
	return topic{op: n.op, box: n.box}
}

// send queues an entry for another node, or applies it at once on this one. mu is held.
func (e *Election) send(to string, n entry) {
	if to == e.self {
		a := e.apply(e.self, n)
		e.answered(n, a)
		return
	}
	if e.running.Err() != nil {
		return
	}
	l := e.links[to]
	if l == nil {
		l = &link{unsent: map[topic]entry{}}
		e.links[to] = l
		e.work.Go(func() { e.runLink(to, l) })
	}
	l.unsent[n.topic()] = n
}

// sendAgain queues an entry of a failed request, unless it no longer matters. mu is held.
func (e *Election) sendAgain(to string, n entry) {
	_, replaced := e.links[to].unsent[n.topic()]
	if e.members[to] != nil && !replaced {
		e.send(to, n)
	}
}

// runLink sends a link's entries until there are none.
func (e *Election) runLink(to string, l *link) {
	failures := 0
	for e.running.Err() == nil {
		r, ok := e.nextRequest(to, l)
		if !ok {
			return
		}
		answers, err := e.exchange(to, r)
		if e.running.Err() != nil {
			return
		}
		e.finishRequest(to, r, answers, err)
		if err == nil || isRefusal(err) {
			failures = 0
			continue
		}
		failures++
		if failures == 1 && errors.Is(err, context.DeadlineExceeded) {
			e.o.Log.Warn().Str("peer", to).Msg("node is silent: others send the webhooks of its mailboxes")
		}
		pause.Sleep(e.running, backoff.Delay(e.o.Takeover/20, e.o.Takeover, failures))
	}
}

// nextRequest takes entries from a link. If there are none, it removes the link.
func (e *Election) nextRequest(to string, l *link) (r request, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(l.unsent) == 0 {
		delete(e.links, to)
		return request{}, false
	}
	e.serial++
	r = request{instance: e.instance, number: e.serial}
	for key, n := range l.unsent {
		if len(r.entries) == maxEntries {
			break
		}
		r.entries = append(r.entries, n)
		delete(l.unsent, key)
	}
	return r, true
}

// exchange sends a request, and returns the answer to each of its entries.
func (e *Election) exchange(to string, r request) ([]answer, error) {
	ctx, cancel := context.WithTimeout(e.running, e.o.Takeover)
	defer cancel()
	reply, err := e.o.Peers.Ask(ctx, to, e.masked(r).encode())
	if err != nil {
		return nil, err
	}
	return decodeReply(reply, len(r.entries))
}

// finishRequest handles the result of exchange.
func (e *Election) finishRequest(to string, r request, answers []answer, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	refused := isRefusal(err)
	if refused {
		e.exclude(to)
	}
	for i, n := range r.entries {
		switch {
		case err == nil:
			e.answered(n, answers[i])
		case refused && n.question == 0: // the node has nothing to forget
		default:
			e.unanswered(to, n)
		}
	}
}

// isRefusal reports whether an error of Peers.Ask comes from a node that takes no part in elections.
func isRefusal(err error) bool {
	failure, ok := errors.AsType[*mailbox.Error](err)
	return ok && failure.Kind != mailbox.Unavailable
}
