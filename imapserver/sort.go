package imapserver

import (
	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver/internal/sorting"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
)

// sort is SORT and UID SORT (RFC 5256 §3, RFC 5267 §3).
func (cmd searchCommands) sort() error {
	args, err := cmd.dec.Sort()
	if err != nil {
		return cmd.unsave(&args.Search, err)
	}
	updated, err := cmd.newContext(&args.Search)
	if err != nil {
		return cmd.unsave(&args.Search, err)
	}
	s := cmd.searcher.newSearch()
	found, err := cmd.findFor(s, &args.Search)
	if err != nil {
		return cmd.unsave(&args.Search, err)
	}
	sorted, err := cmd.sortFound(s, &found, &args)
	if err != nil {
		return cmd.unsave(&args.Search, err)
	}
	if !args.Extended {
		cmd.enc.SortBegin()
		return cmd.writeNumbers(cmd.numbersOf(sorted.uids), args.ModSeq, sorted.highest)
	}
	if err := cmd.writeFound(&args.Search, sorted); err != nil {
		return err
	}
	if updated != nil {
		updated.criteria = args.Criteria
		updated.order = sorted.uids
		cmd.startContext(updated, s, found.uids)
	}
	return nil
}

// sortKeys maps the sort keys of a client to those of the package sorting, which has none for
// RELEVANCY.
var sortKeys = map[imapwire.SortKey]sorting.Key{
	imapwire.SortArrival:     sorting.Arrival,
	imapwire.SortCc:          sorting.Cc,
	imapwire.SortDate:        sorting.Sent,
	imapwire.SortDisplayFrom: sorting.DisplayFrom,
	imapwire.SortDisplayTo:   sorting.DisplayTo,
	imapwire.SortFrom:        sorting.From,
	imapwire.SortSize:        sorting.Size,
	imapwire.SortSubject:     sorting.Subject,
	imapwire.SortTo:          sorting.To,
}

// sortFound returns the messages of f in the requested order. It removes messages from f that were
// expunged meanwhile.
func (cmd searchCommands) sortFound(s *search, f *found, args *imapwire.Sort) (found, error) {
	end, err := cmd.sorter.takeSortMemory(s, len(f.uids))
	if err != nil {
		return found{}, err
	}
	defer end()
	sorted := found{highest: f.highest}
	// Updates are placed by Starling's own order, and the server knows no relevancies.
	if len(f.uids) > 0 && !args.Update && len(f.relevancy) == 0 {
		sorted.uids, err = cmd.account.messages.sort(cmd.sorter, s.box, f.uids, args.Criteria)
		if err != nil {
			return found{}, err
		}
	}
	if sorted.uids == nil {
		sorted.uids, sorted.relevancy, err = cmd.sorter.order(s, f, args.Criteria)
		if err != nil {
			return found{}, err
		}
	}
	if len(sorted.uids) > 0 && args.ModSeq && extremesOnly(&args.Return) {
		err = cmd.endModSeqs(&sorted)
	}
	return sorted, err
}

// order sorts the messages of f, and their relevancies. It removes messages from f that were expunged
// meanwhile.
func (so *sorter) order(s *search, f *found, criteria []imapwire.SortCriterion) (uids []imap.UID, relevancy []uint8, err error) {
	by, err := so.sortCriteria(s, f, criteria)
	if err != nil || len(f.uids) == 0 {
		return nil, nil, err
	}
	uids = make([]imap.UID, len(f.uids))
	for i, message := range sorting.Order(len(f.uids), by...) {
		uids[i] = f.uids[message]
		if len(f.relevancy) > 0 {
			relevancy = append(relevancy, f.relevancy[message])
		}
	}
	return uids, relevancy, nil
}

// sortCriteria returns the criteria with the values of the messages of f. It removes messages from f
// that were expunged meanwhile.
func (so *sorter) sortCriteria(s *search, f *found, criteria []imapwire.SortCriterion) ([]sorting.Criterion, error) {
	var keys []sorting.Key
	for _, criterion := range criteria {
		if criterion.Key != imapwire.SortRelevancy {
			keys = append(keys, sortKeys[criterion.Key])
		}
	}
	values, err := so.sortValues(s, f, keys)
	if err != nil {
		return nil, err
	}
	by := make([]sorting.Criterion, len(criteria))
	for i, criterion := range criteria {
		by[i].Reverse = criterion.Reverse
		if criterion.Key == imapwire.SortRelevancy {
			for _, score := range f.relevancies() {
				by[i].Numbers = append(by[i].Numbers, -int64(score)) // the highest score comes first (RFC 6203 §6)
			}
		} else {
			by[i].Values = values[sortKeys[criterion.Key]]
		}
	}
	return by, nil
}

// endModSeqs sets the mod-sequences of the first and the last message.
func (cmd searchCommands) endModSeqs(f *found) (err error) {
	f.first, err = cmd.highestAmong(uidset.Of(f.uids[0]))
	if err != nil {
		return err
	}
	f.last, err = cmd.highestAmong(uidset.Of(f.uids[len(f.uids)-1]))
	return err
}

// thread is THREAD and UID THREAD (RFC 5256 §3).
func (cmd searchCommands) thread() error {
	args, err := cmd.dec.Thread()
	if err != nil {
		return cmd.unsave(&args.Search, err)
	}
	s := cmd.searcher.newSearch()
	found, err := cmd.findFor(s, &args.Search)
	if err != nil {
		return cmd.unsave(&args.Search, err)
	}
	lists, err := cmd.account.messages.thread(cmd.sorter, found.uids, args.Algorithm)
	if err != nil {
		return err
	}
	if lists != nil {
		cmd.enc.Raw("* THREAD")
		cmd.enc.Buf = append(cmd.enc.Buf, lists...)
		cmd.enc.CRLF()
		return nil
	}
	threads, err := cmd.sorter.threadFound(s, &found, args.Algorithm)
	if err != nil {
		return err
	}
	return cmd.writeThreads(threads, cmd.numbersOf(found.uids))
}

// threadFound returns the threads of the messages of f. It removes messages from f that were
// expunged meanwhile.
func (so *sorter) threadFound(s *search, f *found, algorithm imap.ThreadAlgorithm) (*sorting.Forest, error) {
	end, err := so.takeSortMemory(s, len(f.uids))
	if err != nil {
		return nil, err
	}
	defer end()
	values, err := so.sortValues(s, f, threadKeys[algorithm])
	if err != nil {
		return nil, err
	}
	switch algorithm {
	case imap.ThreadOrderedSubject:
		return sorting.OrderedSubject(&values), nil
	case imap.ThreadReferences:
		return sorting.References(&values, s.checkDeadline)
	}
	return sorting.Refs(&values, s.checkDeadline)
}

// threadKeys has the values that each algorithm needs.
var threadKeys = map[imap.ThreadAlgorithm][]sorting.Key{
	imap.ThreadOrderedSubject: {sorting.Sent, sorting.Subject},
	imap.ThreadReferences:     {sorting.Sent, sorting.Subject, sorting.Ancestors},
	imapwire.ThreadRefs:       {sorting.Sent, sorting.Arrival, sorting.Ancestors},
}

// writeThreads writes a THREAD response. nums has the number of each message.
func (cmd searchCommands) writeThreads(threads *sorting.Forest, nums []uint32) error {
	cmd.enc.Raw("* THREAD")
	before := 0 // a space also follows the name of the response
	for token := range threads.Tokens() {
		if before >= 0 && token != sorting.Close {
			cmd.enc.SP()
		}
		switch token {
		case sorting.Open:
			cmd.enc.Raw("(")
		case sorting.Close:
			cmd.enc.Raw(")")
		default:
			cmd.enc.Number(uint64(nums[token]))
		}
		before = token
		if err := cmd.client.flushFull(); err != nil {
			return err
		}
	}
	cmd.enc.CRLF()
	return nil
}
