package election

import (
	"maps"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// claimsPerLock is the number of claims that are repeated before the lock is released for a moment.
const claimsPerLock = 500

// A member is another node. Election.mu guards its fields.
type member struct {
	instance uint64 // of its last request
	last     uint64 // number of its last request
}

// followMembers repeats claims after each change of the cluster's nodes, until Close.
func (e *Election) followMembers(changed <-chan struct{}) {
	for {
		select {
		case <-changed:
		case <-e.running.Done():
			return
		}
		changed = e.updateMembers()
		e.repeatClaims()
	}
}

// updateMembers reads the cluster's nodes, and returns the channel for their next change. Nodes that
// have refused requests count as homes again, because they may have been upgraded.
func (e *Election) updateMembers() <-chan struct{} {
	changed := e.o.Peers.Changed() // before Others, so that no change in between is missed
	others := e.o.Peers.Others()
	e.mu.Lock()
	defer e.mu.Unlock()
	previous := e.members
	e.members = make(map[string]*member, len(others))
	e.homes = []home{newHome(e.self)}
	for _, name := range others {
		m := previous[name]
		if m == nil {
			m = new(member)
		}
		delete(previous, name)
		e.members[name] = m
		e.homes = append(e.homes, newHome(name))
	}
	for name := range previous {
		e.dropClaims(name)
	}
	return changed
}

// dropClaims forgets the claims of a node that has left or restarted. mu is held.
func (e *Election) dropClaims(node string) {
	maps.DeleteFunc(e.leaders, func(_ mailbox.ID, leader string) bool { return leader == node })
}

// exclude notes that a node is no home: it has no backends. mu is held.
func (e *Election) exclude(node string) {
	e.homes = slices.DeleteFunc(e.homes, func(h home) bool { return h.name == node })
}

// repeatClaims claims all mailboxes again, except those whose leader is another member.
func (e *Election) repeatClaims() {
	e.mu.Lock()
	boxes := slices.Collect(maps.Keys(e.candidacies))
	e.mu.Unlock()
	for some := range slices.Chunk(boxes, claimsPerLock) {
		e.mu.Lock()
		for _, box := range some {
			c := e.candidacies[box]
			if c == nil {
				continue
			}
			hasLeader := c.role == standby && c.question == 0 && e.members[c.rival] != nil
			if !hasLeader {
				e.claim(c, "")
			}
		}
		e.mu.Unlock()
	}
}
