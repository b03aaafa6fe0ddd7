package semantics

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// MaxPrivateChanges is the largest number of private \Seen flags that ChangesSince returns. If more
// have changed, callers need a Snapshot instead.
const MaxPrivateChanges = 10_000

// A PrivateSeen is the private \Seen of one guest for one message. Messages for which a guest has
// none are unseen.
type PrivateSeen struct {
	UID    imap.UID
	Seen   bool
	ModSeq mailbox.ModSeq // of the last change
}

// guestView replaces \Seen in the flags of a message by the private one of a guest, and raises the
// ModSeq accordingly. The list own has the private flags of the guest, ascending by UID. The result
// is the rest of the list, for the next message. Call guestView in ascending order of UID.
func guestView(own []PrivateSeen, uid imap.UID, f *mailbox.Flags, m *mailbox.ModSeq) []PrivateSeen {
	for len(own) > 0 && own[0].UID < uid {
		own = own[1:]
	}
	f.System &^= mailbox.Seen
	if len(own) > 0 && own[0].UID == uid {
		if own[0].Seen {
			f.System |= mailbox.Seen
		}
		*m = max(*m, own[0].ModSeq)
	}
	return own
}

// ShowPrivateSeen changes the rows of a page to those that a guest sees. The list own has the
// private flags of the guest, ascending by UID.
func ShowPrivateSeen(rows []mailstore.Row, own []PrivateSeen) {
	for i := range rows {
		own = guestView(own, rows[i].UID, &rows[i].Flags, &rows[i].ModSeq)
	}
}

// AddPrivateSeen adds a private \Seen to the flag changes of a Change. Call it in the order of
// guests, then of the values of seen, then of UIDs.
func AddPrivateSeen(list []mailbox.FlagChange, guest mailbox.AccountID, uid imap.UID, seen bool) []mailbox.FlagChange {
	var f mailbox.Flags
	if seen {
		f.System = mailbox.Seen
	}
	if n := len(list); n == 0 || list[n-1].User != guest || list[n-1].Flags != f {
		list = append(list, mailbox.FlagChange{Flags: f, User: guest})
	}
	uidset.Add(&list[len(list)-1].UIDs, uid)
	return list
}
