package changeform

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	"github.com/starling-mail/starling/mailbox"
)

// WithID returns an event with a Change, for which ID returns id.
func WithID(e mailbox.Event, id string) mailbox.Event {
	e.OldName = id
	return e
}

// ID returns the ID of an event with a Change. Unless WithID has set it, it follows from
// the mailbox, Line and ModSeq.
func ID(e mailbox.Event) string {
	if e.OldName != "" {
		return e.OldName
	}
	b := append([]byte{byte(e.Kind)}, e.Account[:]...)
	b = append(b, e.Mailbox[:]...)
	b = binary.BigEndian.AppendUint64(b, e.Change.Line)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Change.ModSeq))
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:16])
}
