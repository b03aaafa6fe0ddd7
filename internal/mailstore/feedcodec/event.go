// Package feedcodec encodes events for feeds, and sets of UIDs for expunge logs. Stores that
// store mail themselves use it. The format is permanent: later versions read the data of earlier
// ones. Earlier versions also read the data of later ones, because nodes of both versions can run
// at the same time. So a new kind of event gets a new number, and a new field is encoded after all
// others: it is present if bytes remain, since all presence bits are taken.
package feedcodec

import (
	"encoding/binary"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// eventVersion is the first byte of an event in the feed. Decode refuses any other value, so
	// raising it would lock out nodes of earlier versions.
	eventVersion = 1
	// maxEvent is the size in bytes of the largest event whose Change the feed stores in full.
	maxEvent = 64 << 10
)

// The presence bits show which fields an encoded event has.
const (
	eventMailbox = 1 << iota
	eventName
	eventOldName
	eventUser
	eventChange
	eventTruncated
	eventWarning
	eventDelivered // only with eventChange

	// eventReport shares the last bit: it counts only without eventChange.
	eventReport = eventDelivered
)

// These bytes show whether the user of a FlagChange follows.
const (
	commonFlags  = 0
	privateFlags = 1
)

// minFlagChange is the size in bytes of the smallest FlagChange: one each for the system flags, the
// length of the keywords, commonFlags, and an empty set of UIDs.
const minFlagChange = 4

// truncated returns a copy of e whose Change is marked as Truncated and lacks Added, Flags and
// Expunged.
func truncated(e mailbox.Event) mailbox.Event {
	c := *e.Change
	c.Added = nil
	c.Flags = nil
	c.Expunged = nil
	c.Truncated = true
	e.Change = &c
	return e
}

// Encode encodes an event for a feed. If an event with a Change would need more than 64 KiB, Encode
// leaves out Added, Flags and Expunged of the Change, and marks the Change as Truncated.
func Encode(e mailbox.Event) []byte {
	b := appendEvent(nil, e)
	if len(b) > maxEvent && e.Change != nil {
		b = appendEvent(nil, truncated(e))
	}
	return nextVersion(b) // b itself, except in builds that test upgrades
}

// appendEvent appends the encoding of e to dst. The Mailbox and Account of a Change are left out,
// because the event has the same ones.
func appendEvent(dst []byte, e mailbox.Event) []byte {
	var present byte
	set := func(bit byte, on bool) {
		if on {
			present |= bit
		}
	}
	set(eventMailbox, !e.Mailbox.IsZero())
	set(eventName, e.Name != "")
	set(eventOldName, e.OldName != "")
	set(eventUser, !e.User.IsZero())
	set(eventChange, e.Change != nil)
	set(eventTruncated, e.Change != nil && e.Change.Truncated)
	set(eventWarning, e.Warning != nil)
	set(eventDelivered, e.Change != nil && e.Change.Delivered)
	hasReport := e.Change == nil && e.Report != ""
	set(eventReport, hasReport)

	dst = append(dst, eventVersion, byte(e.Kind), present)
	dst = append(dst, e.Account[:]...)
	if present&eventMailbox != 0 {
		dst = append(dst, e.Mailbox[:]...)
	}
	if present&eventName != 0 {
		dst = appendText(dst, e.Name)
	}
	if present&eventOldName != 0 {
		dst = appendText(dst, e.OldName)
	}
	if present&eventUser != 0 {
		dst = append(dst, e.User[:]...)
	}
	if e.Change != nil {
		dst = appendChange(dst, e.Change)
	}
	if w := e.Warning; w != nil {
		dst = appendText(dst, w.Resource)
		dst = appendText(dst, w.Root)
		dst = binary.AppendUvarint(dst, uint64(w.Percent))
		dst = binary.AppendUvarint(dst, uint64(w.Usage))
		dst = binary.AppendUvarint(dst, uint64(w.Limit))
	}
	if hasReport {
		dst = appendText(dst, e.Report)
	}
	if e.Change != nil && e.Change.Delivered { // also a zero ID, so that later fields keep their place
		dst = append(dst, e.Change.EmailID[:]...)
	}
	return dst
}

// appendChange appends the encoding that decoder.change reads.
func appendChange(dst []byte, c *mailbox.Change) []byte {
	dst = binary.AppendUvarint(dst, c.Line)
	dst = binary.AppendUvarint(dst, uint64(c.Prev))
	dst = binary.AppendUvarint(dst, uint64(c.ModSeq-c.Prev))
	dst = uidset.AppendEncoded(dst, c.Added)
	dst = uidset.AppendEncoded(dst, c.Expunged)
	dst = binary.AppendUvarint(dst, uint64(len(c.Flags)))
	for _, f := range c.Flags {
		dst = append(dst, byte(f.Flags.System))
		dst = appendText(dst, f.Flags.Keywords)
		if f.User.IsZero() {
			dst = append(dst, commonFlags)
		} else {
			dst = append(dst, privateFlags)
			dst = append(dst, f.User[:]...)
		}
		dst = uidset.AppendEncoded(dst, f.UIDs)
	}
	dst = binary.AppendUvarint(dst, uint64(c.Counts.Messages))
	dst = binary.AppendUvarint(dst, uint64(c.Counts.Unseen))
	dst = binary.AppendUvarint(dst, uint64(c.Counts.Deleted))
	dst = binary.AppendUvarint(dst, uint64(c.Counts.Size))
	dst = binary.AppendUvarint(dst, uint64(c.Counts.DeletedSize))
	return binary.AppendUvarint(dst, uint64(c.Counts.UIDNext))
}

func appendText(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s))), s...)
}

// Decode decodes an event that any version of Starling has encoded. If a later version has encoded
// it, package mailbox may not know the event's kind. If b is invalid, the error is ErrEncoding.
func Decode(b []byte) (e mailbox.Event, err error) {
	d := &decoder{b: b}
	if d.octet() != eventVersion {
		return e, ErrEncoding
	}
	e.Kind = mailbox.EventKind(d.octet())
	present := d.octet()
	d.fill(e.Account[:])
	if present&eventMailbox != 0 {
		d.fill(e.Mailbox[:])
	}
	if present&eventName != 0 {
		e.Name = d.text()
	}
	if present&eventOldName != 0 {
		e.OldName = d.text()
	}
	if present&eventUser != 0 {
		d.fill(e.User[:])
	}
	if present&eventChange != 0 {
		e.Change = d.change()
		e.Change.Mailbox = e.Mailbox
		e.Change.Account = e.Account
		e.Change.Truncated = present&eventTruncated != 0
		e.Change.Delivered = present&eventDelivered != 0
	}
	if present&eventWarning != 0 {
		// Percent has 32 bits, as in both formats of eventbus/codec. The conversion changes no
		// valid percentage, and gives a damaged one the same value for each size of int.
		e.Warning = &mailbox.QuotaWarning{
			Resource: d.text(),
			Root:     d.text(),
			Percent:  int(int32(d.uvarint())),
			Usage:    int64(d.uvarint()),
			Limit:    int64(d.uvarint()),
		}
	}
	if e.Change == nil && present&eventReport != 0 {
		e.Report = d.text()
	}
	if c := e.Change; c != nil && c.Delivered && len(d.b) >= len(c.EmailID) {
		d.fill(c.EmailID[:])
	}
	// Bytes that remain in d.b are no failure: a later version has added fields.
	if d.failed {
		return mailbox.Event{}, ErrEncoding
	}
	return e, nil
}

// A decoder reads from b. If failed is set, the results of its methods must not be used.
type decoder struct {
	b      []byte
	failed bool
}

func (d *decoder) change() *mailbox.Change {
	c := &mailbox.Change{}
	c.Line = d.uvarint()
	c.Prev = mailbox.ModSeq(d.uvarint())
	c.ModSeq = c.Prev + mailbox.ModSeq(d.uvarint())
	c.Added = d.uids()
	c.Expunged = d.uids()
	n := d.uvarint()
	if n > uint64(len(d.b)/minFlagChange) { // a corrupt count must not exhaust the memory
		d.failed = true
		return c
	}
	for range n {
		var f mailbox.FlagChange
		f.Flags.System = mailbox.SystemFlags(d.octet())
		f.Flags.Keywords = d.text()
		if d.octet() == privateFlags {
			d.fill(f.User[:])
		}
		f.UIDs = d.uids()
		c.Flags = append(c.Flags, f)
	}
	c.Counts = mailbox.Counts{
		Messages:    uint32(d.uvarint()),
		Unseen:      uint32(d.uvarint()),
		Deleted:     uint32(d.uvarint()),
		Size:        int64(d.uvarint()),
		DeletedSize: int64(d.uvarint()),
		UIDNext:     imap.UID(d.uvarint()),
	}
	return c
}

func (d *decoder) octet() byte {
	if len(d.b) == 0 {
		d.failed = true
		return 0
	}
	v := d.b[0]
	d.b = d.b[1:]
	return v
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 {
		d.failed = true
		d.b = nil
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) fill(dst []byte) {
	if len(d.b) < len(dst) {
		d.failed = true
		d.b = nil
		return
	}
	copy(dst, d.b)
	d.b = d.b[len(dst):]
}

func (d *decoder) text() string {
	n := d.uvarint()
	if n > uint64(len(d.b)) {
		d.failed = true
		return ""
	}
	s := string(d.b[:n])
	d.b = d.b[n:]
	return s
}
