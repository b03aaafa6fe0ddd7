package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/transfer/remote"
)

// A fingerprint identifies a message without its UID, which a copier may change.
type fingerprint struct {
	size     int64
	received int64 // in seconds
}

func fingerprintOf(m remote.Message) fingerprint { return fingerprint{m.Size, m.Received.Unix()} }

// An origin has the mail that the source has had during a run. A copy makes the target equal to the
// source, so it deletes all other mail there.
type origin struct {
	messages  map[fingerprint]bool
	mailboxes map[uint32][]remote.Mailbox // by UIDVALIDITY, in their latest state
}

func (o *origin) add(source inventory) {
	if o.messages == nil {
		o.messages = map[fingerprint]bool{}
		o.mailboxes = map[uint32][]remote.Mailbox{}
	}
	latest := map[uint32][]remote.Mailbox{}
	for _, b := range source.boxes {
		latest[b.UIDValidity] = append(latest[b.UIDValidity], b)
		for _, m := range b.Messages {
			o.messages[fingerprintOf(m)] = true
		}
	}
	for uidValidity, boxes := range latest {
		o.mailboxes[uidValidity] = boxes
	}
}

// wasExpunged reports whether the source has had this UID in the original of a mailbox, and has it no more.
func (o *origin) wasExpunged(copied *remote.Mailbox, uid imap.UID) bool {
	originals := o.mailboxes[copied.UIDValidity]
	for _, b := range originals {
		// Some servers give many mailboxes one UIDVALIDITY. A single one may have been renamed.
		if len(originals) > 1 && b.LocalName != copied.LocalName && b.Path != copied.Path {
			continue
		}
		_, exists := slices.BinarySearchFunc(b.Messages, uid, func(m remote.Message, uid imap.UID) int { return cmp.Compare(m.UID, uid) })
		return uid < b.UIDNext && !exists
	}
	return false
}

// maxListed limits the mailboxes that an error names.
const maxListed = 10

// check returns an error if the target has mail that is no copy of the source's.
func (o *origin) check(target inventory) error {
	var found []string
	for i := range target.boxes {
		b := &target.boxes[i]
		var own imap.UIDSet
		for _, m := range b.Messages {
			if !o.messages[fingerprintOf(m)] && !o.wasExpunged(b, m.UID) {
				own.AddNum(m.UID)
			}
		}
		if len(own) > 0 && len(found) < maxListed {
			found = append(found, fmt.Sprintf("%s, UID %.200s", b.Name, own.String()))
		}
	}
	if len(found) == 0 {
		return nil
	}
	return fmt.Errorf("the target has mail that is not at the source, and a copy would delete it (%s): "+
		"save any of it that the user needs, and empty the account at the target", strings.Join(found, "; "))
}
