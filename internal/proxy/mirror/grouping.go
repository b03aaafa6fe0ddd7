package mirror

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// A Grouping groups messages by their flags, for a mailbox.Change.
type Grouping struct {
	Added imap.UIDSet
	Flags []mailbox.FlagChange

	from   imap.UID              // messages with at least this UID are new
	index  map[mailbox.Flags]int // in Flags
	ranges int
}

// NewGrouping returns an empty Grouping. Messages with at least the UID from are new.
func NewGrouping(from imap.UID) *Grouping {
	return &Grouping{from: from, index: map[mailbox.Flags]int{}}
}

// Add adds a message with a higher UID than all before.
func (g *Grouping) Add(uid imap.UID, f mailbox.Flags) {
	i, ok := g.index[f]
	if !ok {
		i = len(g.Flags)
		g.index[f] = i
		g.Flags = append(g.Flags, mailbox.FlagChange{Flags: f})
	}
	group := &g.Flags[i].UIDs
	before := len(*group) + len(g.Added)
	uidset.Add(group, uid)
	if uid >= g.from {
		uidset.Add(&g.Added, uid)
	}
	g.ranges += len(*group) + len(g.Added) - before
}
