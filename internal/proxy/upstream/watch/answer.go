package watch

import (
	"slices"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// Answer handles a request that the node named from has sent with Peers.Ask, and returns the reply.
// The first byte of such requests is below 0x10. The error reports an invalid request.
func (t *Table) Answer(from string, request []byte) ([]byte, error) {
	m, err := decode(request)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return []byte{byte(t.apply(t.peer(from), m))}, nil
}

// apply applies m to the list of mailboxes that p has sent, unless m is outdated or an earlier
// request is missing. mu is held.
func (t *Table) apply(p *peer, m *message) answer {
	switch {
	case p == nil:
		return later
	case m.base == 0 && (p.last == 0 || p.instance != m.instance):
		p.forget()
		p.instance, p.list = m.instance, map[mailbox.ID]state{}
	case p.instance != m.instance, m.base > p.last, m.number <= p.last:
		return lost
	case m.base == 0 && p.whole:
		if p.old == nil { // otherwise p.list is still incomplete, so keep p.old
			p.old = p.list
		}
		p.list = map[mailbox.ID]state{}
	case m.base == 0:
		p.list = map[mailbox.ID]state{}
	}
	p.last = m.number
	for box, s := range m.entries {
		p.put(box, s)
	}
	if len(p.list) > t.o.MaxBoxes {
		t.o.Log.Error().Str("peer", p.name).Int("max", t.o.MaxBoxes).Msg("node watches too many mailboxes: it is excluded from elections")
		p.forget()
		t.updateSeen(time.Now())
		return full
	}
	p.heard = time.Now()
	t.reelect(p, m)
	return taken
}

// put records the state of box at p. Table.mu is held.
func (p *peer) put(box mailbox.ID, s state) {
	delete(p.old, box)
	if s == absent {
		delete(p.list, box)
		return
	}
	p.list[box] = s
}

// reelect elects the leaders of the mailboxes that the message m from p may affect. mu is held.
func (t *Table) reelect(p *peer, m *message) {
	all := false
	if m.whole && (!p.whole || p.old != nil) {
		p.whole, p.old = true, nil
		all = true
	}
	if m.hasView && !slices.Equal(m.view, p.view) {
		p.view = m.view
		t.compareViews()
		all = true
	}
	view := t.view
	t.updateSeen(p.heard)
	switch {
	case view != t.view || !p.seen: // all leaders were elected again, or p takes no part in elections
	case all:
		t.updateAllSoon()
	default:
		for box := range m.entries {
			t.updateLeader(box)
		}
	}
}
