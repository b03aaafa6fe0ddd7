package upstream

import (
	"context"
	"slices"
	"sync"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/internal/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

// maxCompare bounds the mailboxes in one comparison request.
const maxCompare = 4096

// A progress is the epoch and mod-sequence up to which a mailbox's leader has found all changes.
// The zero value means that the node does not lead the mailbox, or has not read it yet.
type progress struct {
	epoch  uint64
	modseq mailbox.ModSeq
}

type progressByMailbox = map[mailbox.ID]progress

// Compare asks the leaders of the mailboxes watched here for their progress. For each mailbox with
// new progress it returns a hint: a Truncated Change, which makes trackers ask for the changes that
// they lack.
//
// The leader of a mailbox may have changed since this node read the mailbox. Then the data on this
// node belong to the earlier leader's epoch, and each call of Compare returns a hint until this
// node has read the mailbox again. If a leader does not answer within StoreOptions.Takeover, the
// next call of Compare asks it again.
func (s *Store) Compare(ctx context.Context) []mailbox.Event {
	var last progressByMailbox
	if p := s.compared.Load(); p != nil {
		last = *p
	}
	var events []mailbox.Event
	now := map[mailbox.ID]progress{}
	var mu sync.Mutex // guards events and now
	var asking sync.WaitGroup
	asking.Go(func() { s.informPeers(ctx) })
	for leader, boxes := range s.table.Elsewhere() {
		asking.Go(func() {
			for some := range slices.Chunk(boxes, maxCompare) {
				reported, err := s.askProgress(ctx, leader, some)
				mu.Lock()
				for i, id := range some {
					if err != nil || reported[i].modseq == 0 {
						now[id] = last[id]
						continue
					}
					now[id] = reported[i]
					events = append(events, s.hint(id, now[id], now[id] != last[id])...)
				}
				mu.Unlock()
			}
		})
	}
	asking.Wait()
	for _, id := range s.mirroredHere() {
		if at := s.progress(id); at.modseq > 0 {
			events = append(events, s.hint(id, at, false)...)
		}
	}
	s.compared.Store(&now)
	return events
}

// mirroredHere returns the mailboxes whose changes this node numbers.
func (s *Store) mirroredHere() (boxes []mailbox.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range s.leads {
		if b := s.boxes[id]; b != nil && b.Line == 0 {
			boxes = append(boxes, id)
		}
	}
	return boxes
}

// progress returns how far this node has found the changes of a mailbox that it leads. For other
// mailboxes it returns the zero value.
func (s *Store) progress(id mailbox.ID) (at progress) {
	if w := s.watcher(id); w != nil {
		at = w.syncer.at()
	}
	if at.modseq == 0 {
		at.epoch = 0
	}
	return at
}

// hint returns an event with a mailbox's progress if that is news, or if the last snapshot that this
// node has read belongs to another epoch. It returns no event if the account is not open any more.
func (s *Store) hint(id mailbox.ID, at progress, news bool) []mailbox.Event {
	b := s.knownBox(id)
	if b == nil {
		return nil
	}
	if o, mirrored := b.source.(*mirrorSource); news || mirrored && o.readsOtherEpoch(at.epoch) {
		return []mailbox.Event{mailbox.ChangeEvent(b.hint(at))}
	}
	return nil
}

// hint returns a Change that contains only the mailbox's progress. Its Prev is 0, since the bus
// drops a Change whose Prev equals its ModSeq.
func (b *box) hint(at progress) *mailbox.Change {
	return &mailbox.Change{Mailbox: b.ID, Account: b.Account, Line: at.epoch, ModSeq: at.modseq, Truncated: true}
}

// askProgress asks a node for its progress in at most maxCompare mailboxes. The progress is zero
// for mailboxes that it does not lead.
func (s *Store) askProgress(ctx context.Context, leader string, boxes []mailbox.ID) ([]progress, error) {
	request := []byte{ask.Compare}
	for _, id := range boxes {
		request = appendID(request, id)
	}
	p, err := s.ask(ctx, leader, request)
	if err != nil {
		return nil, err
	}
	reported := make([]progress, len(boxes))
	for i := range reported {
		reported[i] = progress{p.epoch(), p.modSeq()}
	}
	return reported, p.End()
}

// answerCompare answers a request that askProgress has sent from another node.
func (s *Store) answerCompare(p *parser) ([]byte, error) {
	var reply []byte
	for n := 0; p.Len() > 0; n++ {
		id := p.id()
		if p.Err() != nil || n == maxCompare {
			return nil, nodemsg.ErrMalformed
		}
		at := s.progress(id)
		reply = appendModSeq(appendEpoch(reply, at.epoch), at.modseq)
	}
	return reply, nil
}
