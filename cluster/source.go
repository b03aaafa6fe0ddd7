package cluster

import (
	"slices"

	"github.com/starling-mail/starling/eventbus/codec"
	"github.com/starling-mail/starling/mailbox"
)

// source returns the codec.Frame.Source of this node's events.
func (n *Node) source() uint64 {
	if feed, ok := n.o.Feed.(SourcedFeed); ok {
		return feed.Source()
	}
	return 0
}

// trusted returns the events of a frame that may be applied. If the frame comes from another
// database or does not name one, the node reads its own feed instead. That is also right during a
// failover, when the nodes move to the new server one by one.
func (n *Node) trusted(f *codec.Frame) []mailbox.Event {
	feed, ok := n.o.Feed.(SourcedFeed)
	if !ok || len(f.Events) == 0 {
		return f.Events
	}
	if own := feed.Source(); own == 0 || own == f.Source {
		return f.Events
	}
	external := slices.DeleteFunc(slices.Clone(f.Events), func(e mailbox.Event) bool { return !feed.IsExternal(&e) })
	if len(external) < len(f.Events) {
		n.repair.request()
	}
	return external
}

// A SourcedFeed is a Feed of a database that all nodes are meant to share. A node on a copy of that
// database has the same mailboxes and ModSeqs, so only the source tells its events from true ones.
type SourcedFeed interface {
	// Source identifies the running database, or is 0 if there is none. It does not block.
	Source() uint64
	// IsExternal reports whether an event concerns something outside the database, so that no feed
	// has it. It does not block.
	IsExternal(*mailbox.Event) bool
}
