package imapserver

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
)

// One command of a client should be one command at a backend. So it is not divided into small pages,
// and its UIDs go there as ranges. Both ends of a range are messages that the client knows: the backend
// may have older and newer ones.

const (
	// remotePage limits the messages in one FETCH at a backend. Their flags stay in memory meanwhile.
	remotePage = 16_000
	// remoteChunk limits the messages in one STORE at a backend, so that its Change can name them all.
	remoteChunk = 4000
	// remoteChunksAtOnce limits the chunks of a STORE that go in one round trip.
	remoteChunksAtOnce = 16
)

// spans returns the set that names uids to the store, for a command with the set named. For a backend
// it includes the gaps that the client's own ranges cover.
func (c *conn) spans(named imap.NumSet, uids imap.UIDSet) imap.UIDSet {
	if !c.account.onBackend() || len(uids) < 2 {
		return uids
	}
	return uidset.Join(uids, uidset.Intersect(c.session.gapsAmong(uids), c.session.view.Ranges(named)))
}

// gapsAmong returns the UIDs between the messages of uids for which the client counts no message.
func (s *session) gapsAmong(uids imap.UIDSet) imap.UIDSet {
	if len(uids) < 2 {
		return nil
	}
	cover := uidset.Cover(uids)
	counted := s.view.ResolveUIDs(cover)
	return uidset.Subtract(uidset.Subtract(cover, counted.UIDs), counted.Gone)
}

// loadsFlags reports whether the flags of the selected mailbox come from a backend on demand. One
// without mod-sequences has listed them all at SELECT.
func (c *conn) loadsFlags() bool {
	return c.account.onBackend() && !c.session.noModSeqs && !c.lacks(mailstore.ModSeqs)
}

// flagsAtOnce returns the number of messages whose flags a command reads in one step.
func (c *conn) flagsAtOnce() uint32 {
	if c.loadsFlags() {
		return remotePage
	}
	return pageSize
}
