package imapwire

import "github.com/emersion/go-imap/v2"

// SearchBegin begins a SEARCH response (RFC 3501 §7.2.5), SearchNum appends each
// number and SearchEnd ends it.
func (e *Encoder) SearchBegin() { e.Raw("* SEARCH") }

// SearchNum appends one sequence number or UID.
func (e *Encoder) SearchNum(n uint32) {
	e.SP()
	e.Number(uint64(n))
}

// SearchEnd appends the highest mod-sequence unless it is 0 (RFC 7162 §3.1.6), and CRLF.
func (e *Encoder) SearchEnd(modSeq uint64) {
	if modSeq > 0 {
		e.Raw(" (MODSEQ ")
		e.Number(modSeq)
		e.Raw(")")
	}
	e.CRLF()
}

// ESearchRelevancy is ESearch with the relevancy of each message that matched (RFC 6203 §4), in the
// order of ALL. If relevancy is empty, the response has no RELEVANCY.
func (e *Encoder) ESearchRelevancy(tag string, uid bool, o *imap.SearchOptions, d *imap.SearchData, relevancy []uint8) {
	e.ESearchPartial(tag, uid, o, d, relevancy, nil, nil)
}

// ESearchPartial is ESearchRelevancy with the item PARTIAL (RFC 9394 §3.1), unless p is nil. page
// has the results that p selects.
func (e *Encoder) ESearchPartial(
	tag string, uid bool, o *imap.SearchOptions, d *imap.SearchData, relevancy []uint8,
	p *Partial, page imap.NumSet,
) {
	e.searchTag(tag, uid)
	e.searchResults(o, d, relevancy, p, page)
}

// searchTag begins an ESEARCH response for the command with this tag.
func (e *Encoder) searchTag(tag string, uid bool) {
	e.Raw("* ESEARCH (TAG ")
	e.Quoted(tag)
	e.Raw(")")
	if uid {
		e.Raw(" UID")
	}
}

// ESearchIn appends a whole ESEARCH response for one of several mailboxes (RFC 7377 §2.1).
func (e *Encoder) ESearchIn(tag, mailbox string, uidValidity uint32, o *imap.SearchOptions, d *imap.SearchData) {
	e.Raw("* ESEARCH (TAG ")
	e.Quoted(tag)
	e.Raw(" MAILBOX ")
	e.Mailbox(mailbox)
	e.Raw(" UIDVALIDITY ")
	e.Number(uint64(uidValidity))
	e.Raw(") UID")
	e.searchResults(o, d, nil, nil, nil)
}

// searchResults appends the results of an ESEARCH response, and its end.
func (e *Encoder) searchResults(o *imap.SearchOptions, d *imap.SearchData, relevancy []uint8, p *Partial, page imap.NumSet) {
	if o.ReturnMin && d.Min > 0 {
		e.Raw(" MIN ")
		e.Number(uint64(d.Min))
	}
	if o.ReturnMax && d.Max > 0 {
		e.Raw(" MAX ")
		e.Number(uint64(d.Max))
	}
	if o.ReturnCount {
		e.Raw(" COUNT ")
		e.Number(uint64(d.Count))
	}
	if o.ReturnAll && !emptySet(d.All) {
		e.Raw(" ALL ")
		e.NumSet(d.All)
	}
	if p != nil {
		e.partial(p, page)
	}
	if len(relevancy) > 0 {
		e.Raw(" RELEVANCY ")
		writeList(e, relevancy, func(score uint8) { e.Number(uint64(score)) })
	}
	if d.ModSeq > 0 {
		e.Raw(" MODSEQ ")
		e.Number(d.ModSeq)
	}
	e.CRLF()
}

func emptySet(set imap.NumSet) bool {
	switch s := set.(type) {
	case imap.UIDSet:
		return len(s) == 0
	case imap.SeqSet:
		return len(s) == 0
	}
	return true
}

// SortBegin begins a SORT response (RFC 5256 §4). SearchNum appends each number and SearchEnd ends
// the response.
func (e *Encoder) SortBegin() { e.Raw("* SORT") }
