package upstream

import (
	"cmp"
	"errors"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/mailbox"
)

// A Box identifies a mailbox in its Changes.
type Box struct {
	ID      mailbox.ID
	Account mailbox.AccountID
	Line    uint64 // the epoch of the server's own mod-sequences
}

// A Known is the last known state of a mailbox whose server has QRESYNC.
type Known struct {
	UIDValidity uint32
	ModSeq      mailbox.ModSeq // 0: nothing is known, and Delta returns an error
	// UIDNext is the mailbox's UIDNEXT at ModSeq: messages with lower UIDs are not new. If UIDNext
	// is 0 (unknown), Delta reports all changed messages as added. That is harmless to receivers
	// that know the old messages.
	UIDNext imap.UID
}

// Errors of Box.Delta.
var (
	// ErrUIDValidity means that the mailbox was replaced, and all known UIDs are invalid.
	ErrUIDValidity = errors.New("mailbox has another UIDVALIDITY")
	// ErrBackwards means that the server's mod-sequence is lower than the known one, or that the
	// server has used a UID twice. The mailbox was probably restored from a backup.
	ErrBackwards = mirror.ErrBackwards
	// ErrNoModSeq means that the mailbox has no persistent mod-sequences (RFC 7162 §3.1.2.2).
	ErrNoModSeq = errors.New("mailbox has no mod-sequences")
)

// Since returns the QRESYNC parameters for an EXAMINE. The answer to this EXAMINE is the input of
// Delta.
func (k Known) Since() *imapclient.Since {
	return &imapclient.Since{UIDValidity: k.UIDValidity, ModSeq: k.ModSeq}
}

// Delta turns the server's answer to an EXAMINE with k.Since into one Change from k.ModSeq to the
// mailbox's HIGHESTMODSEQ. If both are equal, nothing has changed. The Change is Truncated if the
// answer was too long to keep or too incomplete to rely on.
//
// The Change is the net effect of any number of transactions; Merged says whether there were
// several. status, if not nil, is the answer to a STATUS sent after the EXAMINE, for the counts
// that EXAMINE lacks.
func (b Box) Delta(k Known, s *imapclient.Select, status *imapclient.StatusData) (*mailbox.Change, error) {
	switch {
	case s.UIDValidity != k.UIDValidity:
		return nil, ErrUIDValidity
	case s.NoModSeq || s.HighestModSeq == 0 || k.ModSeq == 0:
		return nil, ErrNoModSeq
	case s.HighestModSeq < k.ModSeq:
		return nil, ErrBackwards
	}
	c := &mailbox.Change{
		Mailbox: b.ID,
		Account: b.Account,
		Line:    b.Line,
		Prev:    k.ModSeq,
		ModSeq:  s.HighestModSeq,
		Counts:  counts(s, status),
	}
	if c.ModSeq == c.Prev {
		// The server may send rows although the mod-sequences are equal. They belong to a change
		// that is still in progress, and the server sends them again later.
		return c, nil
	}
	rows, ok := latest(k, s)
	if !ok || s.Truncated {
		c.Truncated = true
		return c, nil
	}
	g := mirror.NewGrouping(k.UIDNext)
	for _, r := range rows {
		c.Merged = c.Merged || r.ModSeq != c.ModSeq
		g.Add(r.UID, r.Flags)
		// The server may report a message that arrived after it had sent UIDNEXT.
		c.Counts.UIDNext = max(c.Counts.UIDNext, r.UID+1)
	}
	c.Added, c.Flags, c.Expunged = g.Added, g.Flags, s.Vanished
	return c, nil
}

// latest returns the last row of each changed message that still exists, sorted by UID. It returns
// false if a row lacks its UID or flags. Then the Change must be Truncated.
func latest(k Known, s *imapclient.Select) ([]imapclient.Row, bool) {
	rows := slices.Clone(s.Changed)
	slices.SortStableFunc(rows, func(x, y imapclient.Row) int { return cmp.Compare(x.UID, y.UID) })
	kept := rows[:0]
	gone := 0 // index of the first range of s.Vanished that does not end below the current UID
	for i, r := range rows {
		if r.UID == 0 || !r.HasFlags {
			return nil, false
		}
		if i+1 < len(rows) && rows[i+1].UID == r.UID {
			continue
		}
		for gone < len(s.Vanished) && s.Vanished[gone].Stop < r.UID {
			gone++
		}
		switch {
		case gone < len(s.Vanished) && s.Vanished[gone].Start <= r.UID: // gone for good: UIDs are never reused
		case r.ModSeq != 0 && r.ModSeq <= k.ModSeq: // known before
		default:
			kept = append(kept, r)
		}
	}
	return kept, true
}

// counts returns a mailbox's counts from the answers to EXAMINE and STATUS. status may be nil.
func counts(s *imapclient.Select, status *imapclient.StatusData) mailbox.Counts {
	c := mailbox.Counts{Messages: s.Exists, UIDNext: s.UIDNext}
	if status != nil {
		completeCounts(&c, status)
	}
	return c
}

// completeCounts adds the counts that only STATUS has. It also counts messages that have arrived since.
func completeCounts(c *mailbox.Counts, status *imapclient.StatusData) {
	c.Unseen = min(status.Unseen, c.Messages)
	c.Deleted = min(status.Deleted, c.Messages)
	c.Size = status.Size
	c.UIDNext = cmp.Or(c.UIDNext, status.UIDNext)
}
