package imapimport

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// matches has local messages for which the remote message is unknown, by their fingerprints. Each
// of them can belong to only one remote message.
type matches map[fingerprint][]match

type match struct {
	here  imap.UID      // local UID; 0: deleted locally
	flags mailbox.Flags // last known remote flags; without a record the local flags
	known bool          // flags are from a record
}

// take removes and returns a message with this fingerprint. It returns false if there is none.
func (m matches) take(f fingerprint) (match, bool) {
	list := m[f]
	if len(list) == 0 {
		return match{}, false
	}
	m[f] = list[1:]
	return list[0], true
}

// change returns the change that the local flags need, given the remote flags. Without a record, it
// is unknown on which side a flag was changed. In this case the message gets the flags of both
// sides.
func (m match) change(there mailbox.Flags) delta {
	d := deltaOf(m.flags, there)
	if !m.known {
		d.remove = mailbox.Flags{}
	}
	return d
}

// recognise collects local messages that may be copies of remote messages. They are of two kinds:
//
//   - messages without a record, because a run was killed before it could write the record, or
//     because they arrived in another way;
//   - messages with a record of an earlier UIDVALIDITY, whose remote UIDs are not valid any more.
func (imp *folderImport) recognise(ctx context.Context) error {
	imp.candidates = matches{}
	if imp.Options.Exact { // a copy with another UID is of no use
		return nil
	}
	taken, from := imp.record.here(everything), imap.UID(1)
	if imp.formerRecord != nil {
		imp.candidates.remember(imp.formerRecord, imp.record, taken)
		if imp.formerRecord.box == imp.record.box {
			taken.AddSet(imp.formerRecord.here(everything))
		}
	}
	if imp.record.settled {
		from = max(imp.record.next, 1)
	}
	if imp.localUIDNext <= from {
		return nil
	}
	for row, err := range imp.Store.Rows(ctx, imp.record.box, from) {
		if err != nil {
			return err
		}
		if taken.Contains(row.UID) {
			continue
		}
		f, err := imp.printHere(ctx, row.UID)
		if mailbox.KindOf(err) == mailbox.Expunged {
			continue
		}
		if err != nil {
			return err
		}
		imp.candidates[f] = append(imp.candidates[f], match{here: row.UID, flags: row.Flags})
	}
	return nil
}

// remember adds the messages of an earlier record that the current one does not contain. recorded
// has the local UIDs of the current record's messages.
func (m matches) remember(former, now *record, recorded imap.UIDSet) {
	for _, p := range former.messages {
		here := p.here
		if former.box != now.box {
			here = 0
		}
		if here == 0 || !recorded.Contains(here) {
			m[p.print] = append(m[p.print], match{here: here, flags: p.flags, known: true})
		}
	}
	for _, p := range now.messages {
		if p.here == 0 {
			m.take(p.print)
		}
	}
}

func (imp *folderImport) printHere(ctx context.Context, uid imap.UID) (fingerprint, error) {
	r, err := imp.Store.Body(ctx, imp.record.box, uid)
	if err != nil {
		return fingerprint{}, err
	}
	defer r.Close()
	return fingerprintOf(r)
}
