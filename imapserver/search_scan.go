package imapserver

import (
	"context"
	"iter"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A search is the evaluation of the keys of one SEARCH in one mailbox, by one goroutine.
type search struct {
	*searchScope

	// The keys by their costs, except for sets of messages: a message must be in the set within, and
	// match all others.
	byFlags, byRows, byTexts matchers
	within                   imap.UIDSet

	ends          ends // of the result that the answer needs
	needsOnlyUIDs bool // the answer has no mod-sequences, and no updates follow it

	fields  mailstore.Fields // that the store's rows must have
	buffers *message.Matcher // the matcher that has the buffers; all matchers use them in turn
	fuzzy   bool             // a FUZZY key searches text

	readsBodies bool // a key needs more of a message than its header

	// After the search, decided has the messages that matched all keys in byFlags, if each of them was
	// compared with the other keys.
	decided imap.UIDSet

	page         mailstore.Page
	current      candidate            // used again for each row of the store, to save memory
	envelopeText message.EnvelopeText // of the current candidate, if its envelope is set

	delegated []*delegated // keys for the backend
}

// A searchScope is the mailbox of a search with its surroundings. All goroutines of the search share
// it.
type searchScope struct {
	store           mailstore.Mail
	index           mailstore.Searcher // Options.Index
	upstream        mailstore.Searcher // of the account's server; nil: messages are read from the store
	commands        context.Context
	session         stoppable // nil: no planned end interrupts the search
	box             mailbox.ID
	guest           mailbox.AccountID // the user, if the mailbox belongs to another one
	recent          imap.UIDSet       // \Recent
	began, deadline time.Time         // a zero deadline means none
	hasView         bool              // the mailbox is selected, so the tracker has its flags
	resolve         func(imap.NumSet) (imap.UIDSet, error)
	reach           func(context.Context, mailbox.ModSeq) error // brings the view up to date; nil: there is none
	messageFailed   func(imap.UID, error)                       // called for a message that cannot be read
	indexFailed     func(error)                                 // called if attachments cannot be searched
	unread          atomic.Bool                                 // some messages could not be read, so the result may lack them
}

// checkDeadline returns an error if the search must end. It is called for each page of messages,
// each envelope, and each search of a message's text, so that one SEARCH cannot keep the server
// busy.
func (s *searchScope) checkDeadline() error {
	switch err := s.checkStopped(); {
	case err != nil:
		return err
	case !s.deadline.IsZero() && time.Now().After(s.deadline):
		return errSearchTimeout
	}
	return nil
}

var errSearchTimeout = no(imap.ResponseCodeLimit, "the search takes too long: search fewer messages or texts at a time")

// pages reads messages page by page, and brings the view up to date with each page.
func (s *searchScope) pages(ctx context.Context, uids imap.UIDSet, fields mailstore.Fields, page *mailstore.Page) iter.Seq[error] {
	return func(yield func(error) bool) {
		for err := range mailstore.Pages(ctx, s.store, s.box, uids, fields, pageSize, page) {
			if err == nil {
				err = s.checkDeadline()
			}
			if err == nil && s.reach != nil {
				err = s.reach(ctx, page.ModSeq)
			}
			if !yield(err) || err != nil {
				return
			}
		}
	}
}

// narrow leaves out messages that cannot match, with the help of the index. After an error all
// messages stay.
func (s *searchScope) narrow(ctx context.Context, query imapwire.SearchKey, uids imap.UIDSet) (imap.UIDSet, error) {
	if !s.deadline.IsZero() {
		// Wait for the index only a quarter of the time: if it does not answer, the rest is needed for
		// reading messages.
		var stop context.CancelFunc
		ctx, stop = context.WithTimeout(ctx, time.Until(s.deadline)/4)
		defer stop()
	}
	some, err := s.index.Search(ctx, s.box, uids, query)
	if err != nil {
		return uids, err
	}
	return uidset.Intersect(uids, some), nil
}

// ends has the numbers of the first and of the last matches that an answer needs. If both are 0, it
// needs all matches.
type ends struct{ first, last uint32 }

// endsOf returns the ends that a SEARCH asks for, by PARTIAL, MIN and MAX.
func endsOf(args *imapwire.Search) (e ends) {
	o, p := &args.Return, args.Partial
	if !args.Extended || args.Update || o.ReturnCount || p == nil && (o.ReturnAll || args.Relevancy) {
		return ends{}
	}
	if o.ReturnMin {
		e.first = 1
	}
	if o.ReturnMax {
		e.last = 1
	}
	if p != nil && p.FromLast {
		e.last = max(p.Start, p.Stop)
	} else if p != nil {
		e.first = max(p.Start, p.Stop)
	}
	return e
}

// fromEnds calls find for growing parts of uids, from both ends, until it has the matches of s.ends.
// The result rest has the messages in the middle, which were not needed.
func (s *search) fromEnds(uids imap.UIDSet, find func(imap.UIDSet) (found, error)) (front found, rest imap.UIDSet, err error) {
	if s.ends == (ends{}) {
		front, err = find(uids)
		return front, nil, err
	}
	var back found
	for n := uint64(16); len(uids) > 0; n *= 2 {
		part, lacks := imapwire.Partial{Start: 1}, int64(s.ends.first)-int64(len(front.uids))
		if lacks <= 0 {
			part.FromLast, lacks = true, int64(s.ends.last)-int64(len(back.uids))
		}
		if lacks <= 0 {
			break
		}
		part.Stop = uint32(min(n+uint64(lacks), math.MaxUint32))
		some := partialSet(uids, &part)
		more, err := find(some)
		if err != nil {
			return found{}, nil, err
		}
		uids = uidset.Subtract(uids, some)
		if part.FromLast {
			more.append(&back)
			back = more
		} else {
			front.append(&more)
		}
	}
	front.append(&back)
	return front, uids, nil
}

// A searchStage is a group of the keys that need more than flags.
type searchStage uint8

const (
	rowStage  searchStage = iota // keys that need only rows of the store
	textStage                    // keys that read the messages
)

// inStages calls scan for each stage that has keys. Only the messages that pass the cheap rowStage
// are read in the textStage.
func (s *search) inStages(uids imap.UIDSet, scan func(searchStage, imap.UIDSet) (found, error)) (result found, err error) {
	if len(s.byRows) > 0 || len(s.byTexts) == 0 {
		result, err = scan(rowStage, uids)
		if err != nil {
			return found{}, err
		}
		uids = uidset.Of(result.uids...)
	}
	if len(s.byTexts) > 0 && len(uids) > 0 {
		result, err = scan(textStage, uids)
	}
	return result, err
}

// evaluate evaluates the keys of one stage for the stored messages of uids, and adds those that match
// to result. Before each message it calls the function alive, and ends if this function returns an
// error.
func (s *search) evaluate(ctx context.Context, stage searchStage, uids imap.UIDSet, alive func() error, result *found) error {
	keys, fields := s.byRows, s.fields|mailstore.FieldFlags
	if stage == textStage {
		keys = s.byTexts
		if s.readsBodies {
			fields |= mailstore.FieldBody
		} else {
			fields |= mailstore.FieldHeader
		}
	}
	s.page.Guest = s.guest
	left := int(uidset.Count(uids))
	for err := range s.pages(ctx, uids, fields, &s.page) {
		if err != nil {
			return err
		}
		left -= len(s.page.Rows)
		for i := range s.page.Rows {
			if err := alive(); err != nil {
				return err
			}
			if err := s.matchRow(keys, &s.page.Rows[i], result); err != nil {
				return err
			}
		}
	}
	if left > 0 { // messages were expunged, or the store is damaged
		s.unread.Store(true)
	}
	return nil
}

// matchRow adds the message of row to result if it matches all keys.
func (s *search) matchRow(keys matchers, row *mailstore.Row, result *found) error {
	m := &s.current
	*m = candidate{search: s, row: row, UID: row.UID, ModSeq: row.ModSeq, Flags: row.Flags}
	defer m.close()
	ok, err := keys.all(m)
	switch mailbox.KindOf(err) {
	case mailbox.Expunged:
		return nil
	case mailbox.Corrupt:
		// A lost message does not match. After other errors the SEARCH fails, because its result
		// could lack an intact message.
		s.unread.Store(true)
		s.messageFailed(row.UID, err)
		return nil
	}
	if ok {
		result.add(row.UID, row.ModSeq)
		if s.fuzzy {
			result.relevancy = append(result.relevancy, m.relevancy())
		}
	}
	return err
}

// A scan evaluates one stage of a search. Its goroutines divide the messages among them, chunk by
// chunk.
type scan struct {
	chunks []imap.UIDSet
	next   atomic.Int64 // index of the next chunk to be taken
	found  []found      // for each chunk
}

// scan evaluates one stage of s with several goroutines.
func (sr *searcher) scan(s *search, keys imapwire.SearchAnd, stage searchStage, uids imap.UIDSet) (result found, err error) {
	x := scan{chunks: slices.Collect(uidset.Chunks(uids, pageSize))}
	x.found = make([]found, len(x.chunks))
	sr.current.progress.countBy(x.progress)
	first := true
	maxWorkers := min(len(x.chunks), sr.settings.Load().SearchWorkers)
	err = sr.workers.share(sr.client, maxWorkers, func() (worker, error) {
		own := s
		if !first { // a search has buffers, so each goroutine needs its own
			own = &search{searchScope: s.searchScope}
			if err := own.compile(keys); err != nil {
				return nil, err
			}
		}
		first = false
		return func(ctx context.Context, alive func() error) error {
			for {
				n := int(x.next.Add(1)) - 1
				if n >= len(x.chunks) {
					return nil
				}
				if err := own.evaluate(ctx, stage, x.chunks[n], alive, &x.found[n]); err != nil {
					return err
				}
			}
		}, nil
	})
	if err != nil {
		return found{}, err
	}
	for i := range x.found {
		result.append(&x.found[i])
	}
	return result, nil
}

// A stoppable is the connection of a search.
type stoppable interface {
	checkStopped() error
}

func (s *searchScope) checkStopped() error {
	if s.session == nil {
		return s.commands.Err()
	}
	return s.session.checkStopped()
}
