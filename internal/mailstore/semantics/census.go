package semantics

import (
	"fmt"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/mailbox"
)

// A Census describes a mailbox as its messages and its expunge log show it. A check compares the
// Census with the recorded values.
type Census struct {
	Counts  mailbox.Counts // without UIDNEXT
	Highest imap.UID       // highest UID that any message is known to have or have had
	ModSeq  mailbox.ModSeq // highest ModSeq of a message
	Live    imap.UIDSet
	Logged  mailbox.ModSeq // last ModSeq of the expunge log
	log     []string       // faults of the expunge log
}

// Expunged adds an entry of the expunge log to the census of a mailbox with this HIGHESTMODSEQ.
// Entries must be added in the order of the log, after Live is complete.
func (n *Census) Expunged(modseq mailbox.ModSeq, encodedUIDs []byte, highest mailbox.ModSeq) {
	n.Logged = modseq
	gone, err := feedcodec.DecodeUIDs(encodedUIDs)
	if len(gone) > 0 {
		n.Highest = max(n.Highest, gone[len(gone)-1].Stop)
	}
	fault := func(format string, args ...any) { n.log = append(n.log, fmt.Sprintf(format, args...)) }
	switch {
	case err != nil:
		fault("the expunge log at modseq %d cannot be read", modseq)
	case modseq > highest:
		fault("the expunge log has modseq %d, but the mailbox's HIGHESTMODSEQ is %d", modseq, highest)
	case uidset.Overlap(n.Live, gone):
		fault("the expunge log at modseq %d names messages that are there and not expunged", modseq)
	}
}

// Faults compares n with the recorded counts, HIGHESTMODSEQ and floor of the mailbox, and returns
// the differences. The floor is the ModSeq after which the expunge log begins.
func (n *Census) Faults(counts mailbox.Counts, highest, floor mailbox.ModSeq) (faults []string) {
	faults = append(faults, n.log...)
	fault := func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) }
	is := n.Counts
	is.UIDNext = counts.UIDNext
	if is != counts {
		fault("the counts are %+v, but the messages add up to %+v", counts, is)
	}
	if counts.UIDNext <= n.Highest {
		fault("UIDNEXT is %d, a message has had %d as its UID", counts.UIDNext, n.Highest)
	}
	if highest < n.ModSeq {
		fault("HIGHESTMODSEQ is %d, a message has modseq %d", highest, n.ModSeq)
	}
	if floor > highest {
		fault("its expunge log begins at modseq %d, beyond HIGHESTMODSEQ %d", floor, highest)
	}
	return faults
}
