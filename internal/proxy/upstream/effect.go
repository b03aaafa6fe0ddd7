package upstream

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// An effect is the Change of a client's command, as the server has reported it to that client. With
// mod-sequences of the server, it is the only Change after Prev. Otherwise it has only flags.

// publishEffect publishes the effect of a command, if the session knows all changes before it. So its
// watcher need not ask the server. Otherwise publishEffect returns nil.
func (s *Store) publishEffect(b *box, effect *mailbox.Change) *mailbox.Change {
	if n, native := b.source.(*nativeSource); native && b.needsCounts() {
		return s.showEffect(n, effect)
	}
	c, news := b.source.applyEffect(effect)
	if news {
		s.publishChange(b, c)
	}
	if c != nil {
		s.tellOthers(b, flaggedBy(effect))
	}
	return c
}

// showEffect is publishEffect for a mailbox whose events need counts. The watcher publishes the
// change later, so that the client does not wait for them.
func (s *Store) showEffect(n *nativeSource, effect *mailbox.Change) *mailbox.Change {
	if n.advanceBy(effect) < effect.Prev {
		return nil
	}
	b := n.box
	shown := s.showChange(b, effect)
	if w := b.currentWatcher(); w != nil && shown {
		w.request(resyncRequest{urgency: whenLeased, written: flaggedBy(effect), inBacklog: w.backlog.Load().isPending()})
	} else if w != nil {
		return nil // no tracker has got it
	}
	s.tellOthers(b, flaggedBy(effect))
	return effect
}

// advanceBy records an effect if it is the next change. It returns the mod-sequence that was known before.
func (n *nativeSource) advanceBy(effect *mailbox.Change) (known mailbox.ModSeq) {
	n.mu.Lock()
	defer n.mu.Unlock()
	known = n.state.modseq
	if known == effect.Prev {
		n.state.modseq = effect.ModSeq
	}
	return known
}

// applyEffect implements changeSource.
func (n *nativeSource) applyEffect(effect *mailbox.Change) (c *mailbox.Change, news bool) {
	known := n.advanceBy(effect)
	switch {
	case known >= effect.ModSeq: // the server has reported it to the watcher, too
		return effect, false
	case known != effect.Prev:
		return nil, false
	}
	f := n.syncer()
	if f == nil {
		return effect, true
	}
	claimed, behind := f.claim(effect)
	if w := n.box.currentWatcher(); behind && w != nil {
		w.scheduleResync(flaggedBy(effect))
	}
	return effect, claimed
}

// flaggedBy returns the messages whose flags an effect changes, in any order.
func flaggedBy(effect *mailbox.Change) (uids imap.UIDSet) {
	for _, f := range effect.Flags {
		uids = append(uids, f.UIDs...)
	}
	return uids
}

// applyEffect implements changeSource.
func (o *mirrorSource) applyEffect(effect *mailbox.Change) (c *mailbox.Change, news bool) {
	w, m := o.box.mirror()
	if w == nil {
		return nil, false
	}
	c = m.CommitFlags(effect.Flags)
	return c, c != nil
}

// mirrorProgress returns a Change with the mirror's progress, or nil if the mailbox has no mirror.
func (b *box) mirrorProgress() *mailbox.Change {
	_, m := b.mirror()
	if m == nil {
		return nil
	}
	return b.progressChange(progress{m.Epoch(), m.ModSeq()})
}

// mirrorShows reports whether the mailbox has a mirror in which an update would change no message.
func (b *box) mirrorShows(uids imap.UIDSet, u mailstore.FlagUpdate) bool {
	_, m := b.mirror()
	return m != nil && m.Shows(uids, u)
}
