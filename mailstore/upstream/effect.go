package upstream

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// An effect is the Change of a client's command, as the server has reported it to that client. With
// mod-sequences of the server, it is the only Change after Prev. Otherwise it has only flags.
type effect struct {
	mailbox.Change       // without counts
	seen, unseen   int32 // messages that have become seen or unseen
}

// publishEffect publishes the effect of a command, if the session knows all changes before it. So its
// watcher need not ask the server. Otherwise publishEffect returns nil.
func (s *Store) publishEffect(b *box, e *effect) *mailbox.Change {
	c, news := b.source.applyEffect(e)
	if news {
		s.publishChange(b, c)
	}
	if c != nil {
		var written imap.UIDSet
		for _, f := range e.Flags {
			written = append(written, f.UIDs...)
		}
		s.tellOthers(b, written)
	}
	return c
}

// applyEffect implements changeSource.
func (n *nativeSource) applyEffect(e *effect) (c *mailbox.Change, news bool) {
	known, news := n.adopt(e) // no news: the server has reported it to the watcher, too
	if !known {
		return nil, false
	}
	if w := n.box.currentWatcher(); news && w != nil {
		if f, ok := w.syncer.(*nativeSyncer); ok {
			f.notePublished(&e.Change)
		}
	}
	return &e.Change, news
}

// adopt brings the counts up to date with e, and copies them to it. The result known is false if e does
// not follow the latest known mod-sequence, or if the counts may contain e already.
func (n *nativeSource) adopt(e *effect) (known, news bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.counted >= e.ModSeq:
		known = true
	case n.counted == e.Prev && !n.inexact:
		n.counts.Unseen = uint32(max(int64(n.counts.Unseen)+int64(e.unseen)-int64(e.seen), 0))
		n.counted, n.highest = e.ModSeq, max(n.highest, e.ModSeq)
		n.confirmed = max(n.confirmed, e.ModSeq)
		known, news = true, true
	}
	e.Counts = n.counts
	return known, news
}

// at returns the latest mod-sequence for which this node knows the mailbox's counts, and the UIDNEXT
// at this mod-sequence.
func (n *nativeSource) at() (mailbox.ModSeq, imap.UID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.counted, n.counts.UIDNext
}

// applyEffect implements changeSource. Another client may have changed the same flags since, and
// the server may have reported this already. So the watcher checks the messages again, but the
// client need not wait for that.
func (o *mirrorSource) applyEffect(e *effect) (c *mailbox.Change, news bool) {
	w, m := o.box.mirror()
	if w == nil {
		return nil, false
	}
	c = m.commitFlags(e.Flags)
	for _, f := range e.Flags {
		w.remindLater(f.UIDs)
	}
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
