package upstream

import (
	"context"

	"github.com/starling-mail/starling/internal/proxy/courier"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// Courier's UIDs are unstable in two ways:
//
//   - After EXAMINE, it does not save the UIDs that it gives new mail, so they can later name other
//     messages. A session therefore reads messages only after SELECT.
//   - It renumbers messages if one connection scans a mailbox during another's STORE. The connections of
//     one node therefore take turns (imapclient.Conn.Locks), and a client's write wakes no other
//     session.

// hasUnstableUIDs reports whether a session on c needs these workarounds. Relayed clients take no locks, so
// a watch beside them keeps to EXAMINE, which renumbers nothing.
func (sv *server) hasUnstableUIDs(c *imapclient.Conn) bool {
	return courier.IsGreeting(c.Greeting()) && !sv.o.Relayed
}

// mayExamine reports whether the UIDs that the server shows after EXAMINE last.
func (sess *session) mayExamine() bool { return !sess.unstableUIDs }

// restoreReadOnly precedes a passed command. If the node has sent SELECT for the client's EXAMINE, an unknown
// command could otherwise change the mailbox.
func (p *passing) restoreReadOnly(ctx context.Context, c *imapclient.Conn) error {
	if p.session.mayExamine() || !p.ReadOnly || p.selected == nil || !isWritable(c, p.selected.name) {
		return nil
	}
	return p.store.reselectBox(ctx, p.selected, c, selectReadOnly)
}
