package upstream

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/format/changeform"
	"github.com/starling-mail/starling/mailbox"
)

// withEventID gives a change the ID that it has for receivers, whichever session publishes it.
//
// Most servers have one user for Ann and ann, but some have two. So these logins share no account,
// and each has a publisher. Both use the IDs of the name in lower case. The mailboxes of two users
// still differ in their UIDVALIDITY or their ID on the server.
func (b *box) withEventID(e mailbox.Event) mailbox.Event {
	sess := b.session
	c := e.Change
	if !b.serverNumbersChanges() && len(c.Added)+len(c.Expunged) == 0 {
		return e // the same flags may be set again, so only the watcher's own number tells them apart
	}

	user := strings.ToLower(sess.Name())
	folded := boxID(sess.server.o.Name, user, b.status.Load().MailboxID, b.name, b.uidValidity)
	parts := []string{"starling upstream change", folded.String(), c.Added.String(), c.Expunged.String(), fmt.Sprint(c.Flags)}
	if b.serverNumbersChanges() {
		// The mod-sequence alone would not do: servers with local indexes use one twice.
		parts = append(parts, strconv.FormatUint(uint64(c.ModSeq), 10))
	}
	id := hash(parts...)
	return changeform.WithID(e, hex.EncodeToString(id[:]))
}
