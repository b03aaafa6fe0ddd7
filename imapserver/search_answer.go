package imapserver

import (
	"bytes"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// found is the result of a search.
type found struct {
	uids      []imap.UID // ascending
	relevancy []uint8    // of each message, if a FUZZY key searched text
	// Mod-sequences of the first and the last message, and the highest of all.
	first, last, highest mailbox.ModSeq
}

func (f *found) add(uid imap.UID, m mailbox.ModSeq) {
	if len(f.uids) == 0 {
		f.first = m
	}
	f.uids = append(f.uids, uid)
	f.last, f.highest = m, max(f.highest, m)
}

// append adds the result for later messages.
func (f *found) append(more *found) {
	if len(more.uids) == 0 {
		return
	}
	if len(f.uids) == 0 {
		f.first = more.first
	}
	f.uids = append(f.uids, more.uids...)
	f.relevancy = append(f.relevancy, more.relevancy...)
	f.last, f.highest = more.last, max(f.highest, more.highest)
}

// remove removes messages from the result.
func (f *found) remove(gone imap.UIDSet) {
	kept := f.relevancy[:0]
	for i, relevancy := range f.relevancy {
		if !gone.Contains(f.uids[i]) {
			kept = append(kept, relevancy)
		}
	}
	f.relevancy = kept
	f.uids = slices.DeleteFunc(f.uids, gone.Contains)
}

// relevancies returns the relevancy of each message, in the order of f.uids. Messages that were
// found by exact keys alone are fully relevant.
func (f *found) relevancies() []uint8 {
	if len(f.relevancy) < len(f.uids) {
		return bytes.Repeat([]byte{100}, len(f.uids))
	}
	return f.relevancy
}

// extremesOnly reports whether only MIN and MAX are requested.
func extremesOnly(o *imap.SearchOptions) bool {
	return (o.ReturnMin || o.ReturnMax) && !o.ReturnAll && !o.ReturnCount
}

// modSeq returns the mod-sequence for the requested results (RFC 7162 §3.1.10).
func (f *found) modSeq(o *imap.SearchOptions) (m mailbox.ModSeq) {
	if !extremesOnly(o) {
		return f.highest
	}
	if o.ReturnMin {
		m = f.first
	}
	if o.ReturnMax {
		m = max(m, f.last)
	}
	return m
}

// toSave returns the new value of "$" (RFC 5182 §2.4): the messages of MIN and MAX if only these
// are requested, otherwise all.
func (f *found) toSave(o *imap.SearchOptions) imap.UIDSet {
	if extremesOnly(o) {
		return f.selected(o, nil)
	}
	return uidset.Of(f.uids...)
}

// selected returns the messages that a search with PARTIAL selects, and SAVE saves (RFC 9394 §3.2):
// the page and the messages of MIN and MAX or, with COUNT, all that were found.
func (f *found) selected(o *imap.SearchOptions, page []imap.UID) imap.UIDSet {
	if o.ReturnCount || len(f.uids) == 0 {
		return uidset.Of(f.uids...)
	}
	set := uidset.Of(page...)
	if o.ReturnMin {
		set.AddNum(f.uids[0])
	}
	if o.ReturnMax {
		set.AddNum(f.uids[len(f.uids)-1])
	}
	return set
}

// writeFound writes the SEARCH or ESEARCH response, and saves the result if SAVE was given.
func (cmd searchCommands) writeFound(args *imapwire.Search, f found) error {
	if args.Partial != nil {
		return cmd.writePage(args, f)
	}
	if args.Extended && args.Return.ReturnSave {
		cmd.session.saved = f.toSave(&args.Return)
	}
	if !args.Extended && cmd.enabled&rev2 == 0 {
		cmd.enc.SearchBegin()
		return cmd.writeNumbers(cmd.numbersOf(f.uids), args.ModSeq, f.highest)
	}
	o := args.Return
	if !args.Extended {
		o = imap.SearchOptions{ReturnAll: true} // RFC 9051 §6.4.4
	}
	if o == (imap.SearchOptions{ReturnSave: true}) && !args.Relevancy {
		return nil // SAVE alone has no response
	}
	data := cmd.searchData(args, &f)
	var relevancy []uint8
	if args.Relevancy {
		relevancy = f.relevancies()
	}
	cmd.enc.ESearchRelevancy(cmd.current.tag, cmd.current.byUID, &o, &data, relevancy)
	return nil
}

// writePage answers a SEARCH or SORT with the return option PARTIAL (RFC 9394 §3.1, RFC 5267 §4.4),
// and saves its result if SAVE was given.
func (cmd searchCommands) writePage(args *imapwire.Search, f found) error {
	start, end := args.Partial.Bounds(len(f.uids))
	page := f.uids[start:end]
	var selected imap.UIDSet
	if args.Return.ReturnSave || args.ModSeq {
		selected = f.selected(&args.Return, page)
	}
	if args.Return.ReturnSave {
		cmd.session.saved = selected
	}
	data := imap.SearchData{Count: uint32(len(f.uids))}
	if args.ModSeq {
		highest, err := cmd.highestAmong(selected)
		if err != nil {
			return err
		}
		data.ModSeq = uint64(highest)
	}
	if len(f.uids) > 0 {
		ends := cmd.numbersOf([]imap.UID{f.uids[0], f.uids[len(f.uids)-1]})
		data.Min, data.Max = ends[0], ends[1]
	}
	var relevancy []uint8
	if args.Relevancy {
		relevancy = f.relevancies()[start:end]
	}
	numbers := numSet(cmd.numbersOf(page), cmd.current.byUID)
	cmd.enc.ESearchPartial(cmd.current.tag, cmd.current.byUID, &args.Return, &data, relevancy, args.Partial, numbers)
	return nil
}

// searchData returns the data of an ESEARCH response.
func (cmd searchCommands) searchData(args *imapwire.Search, f *found) imap.SearchData {
	nums := cmd.numbersOf(f.uids)
	data := imap.SearchData{Count: uint32(len(nums))}
	if args.ModSeq {
		data.ModSeq = uint64(f.modSeq(&args.Return))
	}
	if len(nums) > 0 {
		data.Min, data.Max, data.All = nums[0], nums[len(nums)-1], numSet(nums, cmd.current.byUID)
	}
	return data
}

// writeNumbers writes the numbers of a SEARCH or SORT response, and its end. If a search key was about
// mod-sequences, the end has the highest one (RFC 7162 §3.1.5, §3.1.9).
func (cmd searchCommands) writeNumbers(nums []uint32, withModSeq bool, highest mailbox.ModSeq) error {
	for _, n := range nums {
		cmd.enc.SearchNum(n)
		if err := cmd.client.flushFull(); err != nil {
			return err
		}
	}
	if !withModSeq {
		highest = 0
	}
	cmd.enc.SearchEnd(uint64(highest))
	return nil
}

// numbersOf returns messages as the response to the current command names them.
func (cmd searchCommands) numbersOf(uids []imap.UID) []uint32 {
	return cmd.session.numbersOf(uids, cmd.current.byUID)
}

// numbersOf returns messages as the response to a SEARCH names them: by UID or by sequence number.
func (s *session) numbersOf(uids []imap.UID, byUID bool) []uint32 {
	numbers := make([]uint32, 0, len(uids))
	if !byUID {
		return s.view.Numbers(uids, numbers)
	}
	for _, uid := range uids {
		numbers = append(numbers, uint32(uid))
	}
	return numbers
}

// numSet makes a set that lists the numbers in their order.
func numSet(nums []uint32, byUID bool) imap.NumSet {
	var set imap.SeqSet
	for _, n := range nums {
		if k := len(set) - 1; k >= 0 && set[k].Stop+1 == n {
			set[k].Stop = n
		} else {
			set = append(set, imap.SeqRange{Start: n, Stop: n})
		}
	}
	if !byUID {
		return set
	}
	uids := make(imap.UIDSet, len(set))
	for i, r := range set {
		uids[i] = imap.UIDRange{Start: imap.UID(r.Start), Stop: imap.UID(r.Stop)}
	}
	return uids
}

// highestAmong returns the highest mod-sequence of these messages (RFC 7162 §3.1.10), or 0 if there
// are none.
func (cmd searchCommands) highestAmong(uids imap.UIDSet) (highest mailbox.ModSeq, err error) {
	for chunk := range uidset.Chunks(uids, pageSize) {
		rows, err := cmd.session.view.Flags(cmd.client.ctx(), chunk, (*cmd.rows)[:0])
		*cmd.rows = rows
		if err != nil {
			return 0, err
		}
		for i := range rows {
			highest = max(highest, rows[i].ModSeq)
		}
	}
	return highest, nil
}

// partialSet returns the UIDs of set that p selects by their position in set (RFC 9394 §3.3). If p
// is nil, it returns the whole set.
func partialSet(set imap.UIDSet, p *imapwire.Partial) imap.UIDSet {
	if p == nil {
		return set
	}
	start, end := p.Bounds(int(uidset.Count(set)))
	var page imap.UIDSet
	first := 0 // position of the first UID in r
	for _, r := range set {
		n := int(r.Stop-r.Start) + 1
		if from, to := max(start-first, 0), min(end-first, n); from < to {
			page = append(page, imap.UIDRange{Start: r.Start + imap.UID(from), Stop: r.Start + imap.UID(to) - 1})
		}
		first += n
	}
	return page
}
