package upstream

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// An effect is the Change of a client's command, as the server has reported it to that client. With
// mod-sequences of the server, it is the only Change after Prev. Otherwise it has only flags.

// publishEffect publishes the effect of a command, if the session knows all changes before it. So its
// watcher need not ask the server. Otherwise publishEffect returns nil.
func (s *Store) publishEffect(b *box, effect *mailbox.Change) *mailbox.Change {
	c, news := b.source.applyEffect(effect)
	if news {
		s.publishChange(b, c)
	}
	if c != nil {
		s.tellOthers(b, flaggedBy(effect))
	}
	return c
}

// applyEffect implements changeSource.
func (n *nativeSource) applyEffect(effect *mailbox.Change) (c *mailbox.Change, news bool) {
	n.mu.Lock()
	known := n.state.modseq
	if known == effect.Prev {
		n.state.modseq = effect.ModSeq
	}
	n.mu.Unlock()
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
		w.remind(flaggedBy(effect))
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

// applyEffect implements changeSource. Another client may have changed the same flags since, and
// the server may have reported this already. So the watcher checks the messages again, but the
// client need not wait for that.
func (o *mirrorSource) applyEffect(effect *mailbox.Change) (c *mailbox.Change, news bool) {
	w, m := o.box.mirror()
	if w == nil {
		return nil, false
	}
	c = m.commitFlags(effect.Flags)
	w.remindLater(flaggedBy(effect))
	return c, c != nil
}

// commitFlags sets flags that the server has reported to a client, and commits them. It returns nil
// if the mailbox was not listed yet, or nothing has changed.
func (m *mirror) commitFlags(flags []mailbox.FlagChange) *mailbox.Change {
	if m.at().modseq == 0 {
		return nil
	}
	m.mu.Lock()
	for _, f := range flags {
		for _, r := range f.UIDs {
			b, i := m.messages.from(r.Start)
			for ; b < len(m.messages.blocks) && m.messages.blocks[b].entries[i].uid <= r.Stop; b, i = m.messages.after(b, i) {
				m.messages.setFlags(b, i, f.Flags)
			}
		}
	}
	m.mu.Unlock()
	return m.commit()
}
