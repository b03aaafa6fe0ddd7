package migration

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// keptName is the mailbox at a backend into which a copier moves the messages that it removes there. A
// copier shows by creating the mailbox that it does so.
const keptName = "migration-kept"

// maxListed limits the mailboxes or messages that an error names.
const maxListed = 10

func isKept(b imapimport.Mailbox) bool { return b.Path == keptName || b.Name == keptName }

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
// fingerprint than the source has had, those with the UID of an original count as its copies, and then the
// first ones. With keepsUIDs, a copy in a mailbox with a UIDVALIDITY of the source must have such a UID.
func (s *sightings) findForeign(boxes []imapimport.Mailbox, keepsUIDs bool) (list []messageRef) {
	originals := map[uint32][]map[sighting]bool{} // by UIDVALIDITY
	for _, b := range boxes {
		originals[b.UIDValidity] = s.inFolders(b.UIDValidity)
	}
	hasOriginal := func(m messageRef) bool {
		return slices.ContainsFunc(originals[m.uidValidity], func(seen map[sighting]bool) bool { return seen[sighting{m.uid, m.fingerprint}] })
	}
	messages := refsOf(boxes...)
	found := map[fingerprint]int{}
	isCopy := make([]bool, len(messages))
	for i, m := range messages {
		if hasOriginal(m) {
			found[m.fingerprint]++
			isCopy[i] = found[m.fingerprint] <= s.count(m.fingerprint)
		}
	}
	for i, m := range messages {
		if !hasOriginal(m) {
			found[m.fingerprint]++
			needsOriginal := keepsUIDs && originals[m.uidValidity] != nil
			isCopy[i] = !needsOriginal && found[m.fingerprint] <= s.count(m.fingerprint)
		}
		if !isCopy[i] {
			list = append(list, m)
		}
	}
	return list
}

// findDuplicates sets r.duplicates. A copier may get a message twice if a client files it during the copy,
// although no inventory has shown it in its first mailbox.
func (r *run) findDuplicates(ctx context.Context, target inventory) (err error) {
	if r.target.remote == nil { // the import reports each message that it copies
		return nil
	}
	suspects := r.seen.findForeign(target.boxes, false)
	_, keptOthers := r.seen.splitKept(target)
	if len(suspects)+len(keptOthers) == 0 {
		r.duplicates = nil
		return nil
	}
	isForeign := map[messageRef]bool{}
	for _, m := range suspects {
		isForeign[m] = true
	}
	copies := slices.DeleteFunc(refsOf(target.boxes...), func(m messageRef) bool { return isForeign[m] })
	r.duplicates, err = r.target.findDuplicates(ctx, slices.Concat(suspects, keptOthers), indexBySize(copies))
	if err != nil {
		return fmt.Errorf("the account at the target cannot be read: %w", err)
	}
	return nil
}

func (r *run) isDuplicate(m messageRef) bool { return r.duplicates[m] }

// splitKept divides the messages in the mailbox keptName into those that may be removed, and the others.
func (r *run) splitKept(target inventory) (removable, others []imap.UID) {
	copies, unknown := r.seen.splitKept(target)
	for _, m := range copies {
		removable = append(removable, m.uid)
	}
	for _, m := range unknown {
		if r.isDuplicate(m) {
			removable = append(removable, m.uid)
		} else {
			others = append(others, m.uid)
		}
	}
	return removable, others
}

// checkTarget returns an error if the last copy has deleted mail that is no copy, or the next one would.
func (r *run) checkTarget(source, target inventory) error {
	r.result.Kept = nil
	if _, others := r.splitKept(target); len(others) > 0 {
		r.result.Kept = &LateMail{Mailbox: target.kept.Name, Messages: len(others), UIDs: imap.UIDSetNum(others...).String()}
	}
	if err := checkSurvival(r.foreign, target); err != nil {
		return err
	}
	r.foreign = slices.DeleteFunc(r.seen.findForeign(target.boxes, r.plan.Target.IsLocal()), r.isDuplicate)
	r.unproven = nil
	if r.seen.incomplete {
		r.foreign, r.unproven = splitUnproven(r.foreign, source)
	}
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
		remedy = `save it with "imapd export", remove the user from the built-in store, and add the user again`
	} else if !slices.ContainsFunc(endangered, func(m messageRef) bool { return !source.hasExpunged(m) }) {
		remedy = "the user may have deleted it during a copy; use a copier that keeps the mail which it removes, as in " +
			"docs/guides/migration.md, and create the mailbox " + keptName + " at the target"
	}
	if slices.ContainsFunc(endangered, source.hasUID) {
		remedy += "; if the same UIDs are named again, the target changes their text or date, as mbox does: " +
			"repair these messages at the source, or choose another format"
	}
	if len(r.result.Shared) > 0 && !r.plan.Target.IsLocal() {
		remedy += "; if these are copies of shared or public mailboxes, first let the copier exclude them"
	}
	return fmt.Errorf("the target has mail that was not seen at the source, and a copy would delete it (%s): %s",
		describeForeign(endangered), remedy)
}

// hasExpunged reports whether the source has had a message with the UID of m. That does not prove that m is
// its copy: both servers may have given this UID to a new message.
func (v inventory) hasExpunged(m messageRef) bool {
	return slices.ContainsFunc(v.boxes, func(b imapimport.Mailbox) bool {
		return b.UIDValidity == m.uidValidity && m.uid < b.UIDNext && !contains(b, m.uid)
	})
}

// hasUID reports whether the source has a message with the UID of m.
func (v inventory) hasUID(m messageRef) bool {
	return slices.ContainsFunc(v.boxes, func(b imapimport.Mailbox) bool { return b.UIDValidity == m.uidValidity && contains(b, m.uid) })
}

func contains(b imapimport.Mailbox, uid imap.UID) bool {
	_, found := slices.BinarySearchFunc(b.Messages, uid, func(m imapimport.Message, uid imap.UID) int { return cmp.Compare(m.UID, uid) })
	return found
}

// splitKept divides the messages in the mailbox keptName. They are known copies only if the whole target has no
// more messages with their fingerprint than the source has had.
func (s *sightings) splitKept(target inventory) (copies, others []messageRef) {
	if target.kept == nil {
		return nil, nil
	}
	found := countFingerprints(target.all())
	for _, m := range refsOf(*target.kept) {
		if found[m.fingerprint] <= s.count(m.fingerprint) {
			copies = append(copies, m)
		} else {
			others = append(others, m)
		}
	}
	return copies, others
}

// all returns boxes and kept.
func (v inventory) all() []imapimport.Mailbox {
	if v.kept == nil {
		return v.boxes
	}
	return append(slices.Clip(v.boxes), *v.kept)
}

// checkSurvival returns an error unless the target still has these messages, in any mailbox.
func checkSurvival(foreign []messageRef, target inventory) error {
	if len(foreign) == 0 {
		return nil
	}
	present := countFingerprints(target.all())
	var lost []string
	for _, m := range foreign {
		if present[m.fingerprint] == 0 && len(lost) < maxListed {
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

func countFingerprints(boxes []imapimport.Mailbox) map[fingerprint]int {
	found := map[fingerprint]int{}
	for _, b := range boxes {
		for _, m := range b.Messages {
			found[fingerprintOf(m)]++
		}
	}
	return found
}

// describeForeign returns the UIDs in each mailbox. The list is grouped by mailbox.
func describeForeign(list []messageRef) string {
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

// settleKept removes the copies from the mailbox keptName. If other mail remains, the user
// gets the mailbox.
func (r *run) settleKept(ctx context.Context, target inventory) error {
	kept := target.kept
	if kept == nil {
		return nil
	}
	copies, _ := r.splitKept(target) // the user has deleted or moved their originals
	c, err := r.target.remote.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if r.result.Kept == nil && len(kept.Messages) == kept.Exists {
		err = c.Do(ctx, &imapclient.Delete{Mailbox: kept.Name})
	} else {
		err = handOver(ctx, c, kept.Name, imap.UIDSetNum(copies...))
	}
	if err != nil {
		return fmt.Errorf("%s at the target: %w", kept.Name, err)
	}
	return nil
}

// handOver subscribes to a mailbox, and expunges some of its messages.
func handOver(ctx context.Context, c *imapclient.Conn, name string, uids imap.UIDSet) error {
	if err := c.Do(ctx, &imapclient.Subscribe{Mailbox: name}, &imapclient.Select{Mailbox: name}); err != nil {
		return err
	}
	if !c.Caps().Has(imap.CapUIDPlus) { // EXPUNGE would also remove other messages with \Deleted
		return nil
	}
	for some := range uidset.Chunks(uids, mailstore.ChunkSize) {
		mark := imapclient.Store{UIDs: some, Op: imap.StoreFlagsAdd, Flags: []imap.Flag{imap.FlagDeleted}, Silent: true}
		if err := c.Do(ctx, &mark, &imapclient.Expunge{UIDs: some}); err != nil {
			return err
		}
	}
	return nil
}
