package memory

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/semantics"
	"github.com/starling-mail/starling/mailbox"
)

// A box is a mailbox.
type box struct {
	mailstore.Info // Subscribed is not set
	owner          *account
	keywords       []string  // in the order of first use; the slice is replaced, never changed
	messages       []*mail   // ascending by UID
	expunged       []expunge // the expunge log
	floor          mailbox.ModSeq
	guestSeen      map[mailbox.AccountID][]semantics.PrivateSeen // private \Seen flags, ascending by UID
}

// A mail is one message in a mailbox.
type mail struct {
	uid             imap.UID
	modseq, created mailbox.ModSeq
	flags           mailbox.Flags
	received, saved time.Time
	draft           *incoming.Draft // shared by all copies
	data            []byte          // the message, unpacked; never changed
	thread          [16]byte
}

// An expunge is an entry of the expunge log: the messages that one Change removed.
type expunge struct {
	modseq mailbox.ModSeq
	at     time.Time
	uids   imap.UIDSet
}

// box finds a mailbox.
func (w *World) box(op string, id mailbox.ID) (*box, error) {
	b := w.boxes[id]
	if b == nil {
		return nil, refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	return b, nil
}

// named finds a mailbox by its name.
func (w *World) named(op string, id mailbox.AccountID, name string) (*box, error) {
	a := w.accounts[id]
	if a == nil || a.boxes[name] == nil {
		return nil, refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	return a.boxes[name], nil
}

// info returns the Info of b, for List and Lookup.
func (b *box) info() mailstore.Info {
	i := b.Info
	i.SpecialUse = slices.Clone(i.SpecialUse)
	i.Subscribed = b.owner.subscribed[b.Name]
	return i
}

// from returns the index of the first message with this UID or a higher one.
func (b *box) from(uid imap.UID) int {
	i, _ := slices.BinarySearchFunc(b.messages, uid, func(m *mail, uid imap.UID) int { return cmp.Compare(m.uid, uid) })
	return i
}

// in yields the messages with these UIDs. The set uids must be static (no "*").
func (b *box) in(uids imap.UIDSet) iter.Seq[*mail] {
	return func(yield func(*mail) bool) {
		for _, r := range uids {
			for _, m := range b.messages[b.from(r.Start):] {
				if m.uid > r.Stop {
					break
				}
				if !yield(m) {
					return
				}
			}
		}
	}
}

// rows returns the messages with these UIDs that have all given flags.
func (b *box) rows(uids imap.UIDSet, with mailbox.SystemFlags) (list []semantics.Message) {
	for m := range b.in(uids) {
		if m.flags.System&with == with {
			list = append(list, semantics.Message{UID: m.uid, ModSeq: m.modseq, Size: m.draft.Bytes, Flags: m.flags})
		}
	}
	return list
}

// remove removes the messages with the UIDs in gone, which must be ascending.
func (b *box) remove(gone imap.UIDSet) {
	b.messages = slices.DeleteFunc(b.messages, func(m *mail) bool {
		for len(gone) > 0 && gone[0].Stop < m.uid {
			gone = gone[1:]
		}
		return len(gone) > 0 && gone[0].Start <= m.uid
	})
}

// rules returns b as a value for package semantics.
func (t *tx) rules(b *box) semantics.Mailbox {
	inUse := func() (list []string, _ error) {
		for _, m := range b.messages {
			list = append(list, m.flags.Keywords)
		}
		return slices.Compact(slices.Sorted(slices.Values(list))), nil
	}
	return semantics.Mailbox{Info: b.Info, Op: t.op, Line: t.w.line, Keywords: b.keywords, Limits: t.w.o.keywords(), InUse: inUse}
}

// learn sets the keywords of b after a change. It charges the account for new keywords and for the
// added messages. MOVE and STORE may exceed the limits: a user who has reached the quota must still
// be able to tag mail, and to move it to the trash.
func (t *tx) learn(b *box, keywords []string, added mailbox.QuotaUsage, mayExceed bool) error {
	added.Storage += semantics.KeywordStorage(keywords) - semantics.KeywordStorage(b.keywords)
	if !mayExceed {
		if err := b.fits(t, added); err != nil {
			return err
		}
	}
	b.owner.charge(added)
	b.keywords = keywords
	return nil
}

// conclude updates the state and the expunge log of b after the Change c, and emits c.
func (t *tx) conclude(b *box, c *mailbox.Change) {
	b.ModSeq, b.Counts = c.ModSeq, c.Counts
	if len(c.Expunged) > 0 {
		b.expunged = append(b.expunged, expunge{c.ModSeq, t.now, slices.Clone(c.Expunged)})
		b.forgetSeen(c.Expunged)
	}
	t.emit(mailbox.ChangeEvent(c))
}
