package imapwire

import "github.com/emersion/go-imap/v2"

// A Select has the arguments of SELECT or EXAMINE (RFC 9051 §6.3.2).
type Select struct {
	Mailbox   string
	CondStore bool     // RFC 7162 §3.1.8
	QResync   *QResync // nil if not given
}

// A QResync describes the client's cache of the mailbox (RFC 7162 §3.2.5).
type QResync struct {
	UIDValidity uint32
	ModSeq      uint64
	KnownUIDs   imap.UIDSet // nil: all UIDs
	// Seqs and UIDs are ascending and of equal size: message Seqs[i] had UID UIDs[i]. Both are nil
	// if not given.
	Seqs imap.SeqSet
	UIDs imap.UIDSet
}

// Select reads the arguments of SELECT or EXAMINE.
func (d *Decoder) Select() (Select, error) {
	s := Select{Mailbox: d.spMailbox()}
	if d.more() {
		d.list(true, func() {
			switch name := d.keyword(); {
			case name == "CONDSTORE" && !s.CondStore:
				s.CondStore = true
			case name == "QRESYNC" && s.QResync == nil:
				s.QResync = d.qresync()
			default:
				d.syntax("unknown SELECT parameter")
			}
		})
	}
	return s, d.End()
}

// qresync reads SP "(" uidvalidity SP modseq [SP known-uids] [SP seq-match-data] ")".
func (d *Decoder) qresync() *QResync {
	d.sp()
	d.expect('(')
	q := &QResync{UIDValidity: d.nzNumber()}
	d.sp()
	q.ModSeq = d.modSeq(false)
	more := d.more()
	if more && d.peek() != '(' {
		q.KnownUIDs = d.uidSet()
		if q.KnownUIDs.Dynamic() {
			d.syntax("* and $ are not allowed in this set")
		}
		more = d.more()
	}
	if more {
		d.seqMatch(q)
	}
	d.expect(')')
	return q
}

// seqMatch reads "(" known-sequence-set SP known-uid-set ")".
func (d *Decoder) seqMatch(q *QResync) {
	d.expect('(')
	q.Seqs = d.seqSet()
	d.sp()
	q.UIDs = d.uidSet()
	if q.Seqs.Dynamic() || q.UIDs.Dynamic() {
		d.syntax("* is not allowed in QRESYNC")
	}
	var seqs, uids uint64
	for _, r := range q.Seqs {
		seqs += uint64(r.Stop-r.Start) + 1
	}
	for _, r := range q.UIDs {
		uids += uint64(r.Stop-r.Start) + 1
	}
	if seqs != uids {
		d.syntax("QRESYNC sets differ in size")
	}
	d.expect(')')
}
