package watch

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/base/backoff"
	"github.com/starling-mail/starling/mailbox"
)

// A draft describes a request that is being sent.
type draft struct {
	number uint64
	rest   int    // number of mailboxes of peer.rest in it
	at     uint64 // values of Table.number and Table.view that it covers
	view   uint64
}

// send sends p all changes, and signs of life in between, until ctx ends.
func (t *Table) send(ctx context.Context, p *peer) {
	// sleep returns false if ctx has ended.
	sleep := func(d time.Duration, woken <-chan struct{}) bool {
		if d <= 0 {
			return ctx.Err() == nil
		}
		select {
		case <-time.After(d):
		case <-woken:
		case <-ctx.Done():
		}
		return ctx.Err() == nil
	}
	for {
		request, d := t.compose(p)
		reply, err := t.ask(ctx, p.name, request)
		switch pause, ok := t.handleReply(p, d, reply, err); {
		case ctx.Err() != nil:
			return
		case !ok:
			if !sleep(pause, nil) {
				return
			}
		case pause > 0:
			if !sleep(pause, p.wake) || !sleep(t.o.Gather, nil) {
				return
			}
		}
	}
}

func (t *Table) ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, t.o.Takeover/2) // leaves time for a second attempt
	defer cancel()
	return t.o.Peers.Ask(ctx, to, request)
}

// compose writes the next request for p: all changes since the last request that it answered, or
// the next part of the whole list.
func (t *Table) compose(p *peer) ([]byte, draft) {
	t.mu.Lock()
	defer t.mu.Unlock()
	select {
	case <-p.wake: // this request covers the reason of the wake-up
	default:
	}
	if t.number-p.at > uint64(len(t.log)) && p.listed {
		p.base, p.listed = 0, false // the log is too short
	}
	if !p.listed {
		p.listed, p.at, p.viewSent = true, t.number, 0
		p.rest = make([]mailbox.ID, 0, len(t.local))
		for box, o := range t.local {
			if o.watches > 0 {
				p.rest = append(p.rest, box)
			}
		}
	}
	t.sent++
	d := draft{number: t.sent, rest: min(len(p.rest), t.o.MaxEntries), view: t.view}
	behind := min(t.number-p.at, uint64(t.o.MaxEntries-d.rest))
	d.at = p.at + behind
	m := message{instance: t.instance, number: d.number, base: p.base, whole: d.rest == len(p.rest)}
	if p.viewSent != t.view {
		m.hasView = true
		for _, q := range t.seen {
			m.view = append(m.view, q.name)
		}
	}
	b := m.append(nil, d.rest+int(behind))
	for _, box := range p.rest[:d.rest] {
		b = appendEntry(b, box, t.local[box].state)
	}
	from := len(t.log) - int(t.number-p.at)
	for _, box := range t.log[from : from+int(behind)] {
		b = appendEntry(b, box, t.local[box].state)
	}
	return b, d
}

// handleReply records the result of a request. If p accepted the request, handleReply returns true
// and how long to wait for changes. Otherwise it returns false and the time until the next attempt.
func (t *Table) handleReply(p *peer, d draft, reply []byte, err error) (time.Duration, bool) {
	a := decodeAnswer(reply, err)
	t.mu.Lock()
	defer t.mu.Unlock()
	if a == taken {
		now := time.Now()
		p.base = d.number
		p.rest = p.rest[d.rest:]
		p.at = d.at
		p.viewSent = d.view
		p.failures = 0
		p.answered = now
		t.updateSeen(now)
		if len(p.rest) == 0 {
			p.rest = nil
		}
		if p.rest != nil || p.at != t.number || p.viewSent != t.view {
			return 0, true
		}
		return t.o.Takeover / 3, true
	}
	p.failures++
	if p.failures == 2 { // the first failure may be due to a stream that is being opened
		t.o.Log.Debug().Str("peer", p.name).Err(err).Uint8("answer", byte(a)).Msg("node does not accept the list of watched mailboxes")
	}
	switch a {
	case lost:
		p.base, p.listed = 0, false
		if p.failures == 1 {
			return 0, false
		}
	case full:
		p.base, p.listed = 0, false
		return 10 * t.o.Takeover, false
	}
	return backoff.Delay(t.o.Takeover/20, t.o.Takeover/3, p.failures), false
}

// An answer is a node's reply to a request.
type answer byte

const (
	none  answer = iota // no valid reply
	taken               // the request was applied
	lost                // an earlier request is missing: send the whole list
	later               // the node does not know the sender yet
	full                // the list exceeds Options.MaxBoxes
)

func decodeAnswer(reply []byte, err error) answer {
	if err != nil || len(reply) != 1 || answer(reply[0]) > full {
		return none
	}
	return answer(reply[0])
}
