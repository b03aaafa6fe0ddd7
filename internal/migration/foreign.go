package migration

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/transfer/remote"
)

// keptName is the mailbox at a backend into which a copier moves the messages that it removes there. A
// copier shows by creating the mailbox that it does so.
const keptName = "migration-kept"

// maxListed limits the mailboxes or messages that an error names.
const maxListed = 10

// A foreignMail is a message at the target that is not known to be a copy.
type foreignMail struct {
	mailbox     string
	uidValidity uint32
	uid         imap.UID
	fingerprint
}

func isKept(b remote.Mailbox) bool { return b.Path == keptName || b.Name == keptName }

// separateKept moves the mailbox keptName from boxes to kept.
func (v *inventory) separateKept() {
	i := slices.IndexFunc(v.boxes, isKept)
	if i >= 0 {
		v.kept = new(v.boxes[i])
		v.boxes = slices.Delete(slices.Clone(v.boxes), i, i+1)
	}
}

// checkKeptName returns an error if the source has a mailbox that the copier would leave out.
func checkKeptName(source inventory) error {
	if slices.ContainsFunc(source.boxes, isKept) {
		return fmt.Errorf("the source has a mailbox %s, and the copier needs this name: rename the mailbox", keptName)
	}
	return nil
}

// findForeign returns the messages that are not known to be copies. If there are more messages with a
// fingerprint than the source has had, it returns the last ones.
func (s *sightings) findForeign(boxes []remote.Mailbox) (list []foreignMail) {
	found := map[fingerprint]int{}
	for _, b := range boxes {
		for _, m := range b.Messages {
			f := fingerprintOf(m)
			found[f]++
			if found[f] > s.count(f) {
				list = append(list, foreignMail{b.Name, b.UIDValidity, m.UID, f})
			}
		}
	}
	return list
}

// checkTarget returns an error if the last copy has deleted mail that is no copy, or the next one would.
func (r *run) checkTarget(source, target inventory) error {
	r.result.Kept = r.seen.findKept(target.kept)
	if err := checkSurvival(r.foreign, target); err != nil {
		return err
	}
	r.foreign = r.seen.findForeign(target.boxes)
	endangered := r.foreign
	if target.kept != nil {
		// The user may have got and deleted a message between two inventories. The copier will put it aside.
		endangered = slices.DeleteFunc(slices.Clone(endangered), source.hasExpunged)
	}
	if len(endangered) == 0 {
		return nil
	}
	remedy := "save any of it that the user needs, remove the account at the target, and create it again"
	if r.plan.Target.IsLocal() {
		remedy = `save it with "imapd export", remove the user from the own store, and add the user again`
	} else if !slices.ContainsFunc(endangered, func(m foreignMail) bool { return !source.hasExpunged(m) }) {
		remedy = "the user may have deleted it during a copy; use a copier that keeps the mail which it removes, as in " +
			"docs/guides/migration.md, and create the mailbox " + keptName + " at the target"
	}
	if len(r.result.Shared) > 0 && !r.plan.Target.IsLocal() {
		remedy += "; if these are copies of shared or public mailboxes, first let the copier exclude them"
	}
	return fmt.Errorf("the target has mail that was not seen at the source, and a copy would delete it (%s): %s",
		describeForeign(endangered), remedy)
}

// hasExpunged reports whether the source has had a message with the UID of m. That does not prove that m is
// its copy: both servers may have given this UID to a new message.
func (v inventory) hasExpunged(m foreignMail) bool {
	return slices.ContainsFunc(v.boxes, func(b remote.Mailbox) bool {
		if b.UIDValidity != m.uidValidity || m.uid >= b.UIDNext {
			return false
		}
		_, exists := slices.BinarySearchFunc(b.Messages, m.uid, func(m remote.Message, uid imap.UID) int { return cmp.Compare(m.UID, uid) })
		return !exists
	})
}

// findKept returns the messages in the mailbox keptName that are not known to be copies, or nil. kept may be nil.
func (s *sightings) findKept(kept *remote.Mailbox) *LateMail {
	if kept == nil {
		return nil
	}
	var uids imap.UIDSet
	count := 0
	for _, m := range kept.Messages {
		if s.count(fingerprintOf(m)) == 0 {
			uids.AddNum(m.UID)
			count++
		}
	}
	if count == 0 {
		return nil
	}
	return &LateMail{Mailbox: kept.Name, Messages: count, UIDs: uids.String()}
}

// checkSurvival returns an error unless the target still has these messages, in any mailbox.
func checkSurvival(foreign []foreignMail, target inventory) error {
	if len(foreign) == 0 {
		return nil
	}
	boxes := target.boxes
	if target.kept != nil {
		boxes = append(slices.Clip(boxes), *target.kept)
	}
	present := fingerprintsIn(boxes)
	var lost []string
	for _, m := range foreign {
		if !present[m.fingerprint] && len(lost) < maxListed {
			received := time.Unix(m.Received, 0).UTC().Format(time.DateTime)
			lost = append(lost, fmt.Sprintf("%s, UID %d, %d bytes, received %s UTC", m.mailbox, m.uid, m.Size, received))
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("the copier has deleted mail that only the target had, instead of moving it to %s (%s)",
		keptName, strings.Join(lost, "; "))
}

func fingerprintsIn(boxes []remote.Mailbox) map[fingerprint]bool {
	found := map[fingerprint]bool{}
	for _, b := range boxes {
		for _, m := range b.Messages {
			found[fingerprintOf(m)] = true
		}
	}
	return found
}

// describeForeign returns the UIDs in each mailbox. The list is grouped by mailbox.
func describeForeign(list []foreignMail) string {
	var parts []string
	for len(list) > 0 && len(parts) < maxListed {
		name := list[0].mailbox
		var uids imap.UIDSet
		for len(list) > 0 && list[0].mailbox == name {
			uids.AddNum(list[0].uid)
			list = list[1:]
		}
		parts = append(parts, fmt.Sprintf("%s, UID %.200s", name, uids.String()))
	}
	return strings.Join(parts, "; ")
}

// settleKept removes the copies from the mailbox keptName, which may be nil. If other mail remains, the user
// gets the mailbox.
func (r *run) settleKept(ctx context.Context, kept *remote.Mailbox) error {
	if kept == nil {
		return nil
	}
	var copies imap.UIDSet
	for _, m := range kept.Messages {
		if r.seen.count(fingerprintOf(m)) > 0 { // the user has deleted or moved it, or it was copied again
			copies.AddNum(m.UID)
		}
	}
	c, err := r.target.connect(ctx, r.target.remote.Auth)
	if err != nil {
		return err
	}
	defer c.Close()
	if r.result.Kept == nil && len(kept.Messages) == kept.Exists {
		err = c.Do(ctx, &conn.Delete{Mailbox: kept.Name})
	} else {
		err = handOver(ctx, c, kept.Name, copies)
	}
	if err != nil {
		return fmt.Errorf("%s at the target: %w", kept.Name, err)
	}
	return nil
}

// handOver subscribes to a mailbox, and expunges some of its messages.
func handOver(ctx context.Context, c *conn.Conn, name string, uids imap.UIDSet) error {
	if err := c.Do(ctx, &conn.Subscribe{Mailbox: name}, &conn.Select{Mailbox: name}); err != nil {
		return err
	}
	if !c.Caps().Has(imap.CapUIDPlus) { // EXPUNGE would also remove other messages with \Deleted
		return nil
	}
	for some := range uidset.Chunks(uids, mailstore.ChunkSize) {
		mark := conn.Store{UIDs: some, Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagDeleted}, Silent: true}
		if err := c.Do(ctx, &mark, &conn.Expunge{UIDs: some}); err != nil {
			return err
		}
	}
	return nil
}
