package mirror

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// A server with a damaged mailbox may count messages that FETCH does not list. They leave gaps in a List.

// Gaps returns the number of missing rows, and the UIDs of the rows after the first gap, in no order.
// ok is false if the gaps cannot be filled.
func (s *List) Gaps() (gaps int, listed imap.UIDSet, ok bool) {
	if s.shifted || len(s.phantoms) > 0 { // a change of the mailbox explains gaps too
		return 0, nil, false
	}
	for _, e := range s.early {
		listed = append(listed, imap.UIDRange{Start: e.uid, Stop: e.uid})
	}
	return int(s.highestNumber()-s.n) - len(s.early), listed, true
}

// Shifted reports whether the server has reported new or expunged messages during the listing.
func (s *List) Shifted() bool { return s.shifted }

// highestNumber returns the highest sequence number that the server has counted or listed.
func (s *List) highestNumber() uint32 {
	highest := s.exists
	for num := range s.early {
		highest = max(highest, num)
	}
	return highest
}

// FillGaps puts rows into the gaps, in order. The remaining gaps become phantoms. The error is
// ErrContradiction if the UIDs would not ascend.
func (s *List) FillGaps(found []imapclient.Row) error {
	n := s.n
	exists := s.highestNumber()
	early := s.early
	s.early = nil
	s.exists = n
	for num := uint64(n) + 1; num <= uint64(exists); num++ {
		var row imapclient.Row
		if e, ok := early[uint32(num)]; ok {
			row = imapclient.Row{UID: e.uid, Flags: s.flags.list[e.flagSet]}
		} else if len(found) > 0 {
			row, found = found[0], found[1:]
		} else {
			s.phantoms = append(s.phantoms, uint32(num))
			continue
		}
		if row.UID <= s.last() {
			return ErrContradiction
		}
		s.add(row.UID, row.Flags, true)
	}
	return nil
}

// ExpectLateMessages is for a server that counts new messages before it lists them. If the list ends
// with phantoms, UIDNEXT drops to the lowest UID that they can have. So Mirror.Replace later takes them
// for new messages, and not for a restore, unless a higher UID was listed first.
func (s *List) ExpectLateMessages() {
	if s.endsWithPhantom() {
		s.next = s.last() + 1
	}
}

// endsWithPhantom reports whether the server's highest sequence number belongs to no message.
func (s *List) endsWithPhantom() bool {
	phantoms := uint32(len(s.phantoms))
	return phantoms > 0 && s.phantoms[phantoms-1] == s.exists+phantoms
}
