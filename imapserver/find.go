package imapserver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Finder finds messages by the keys of the command SEARCH, without an IMAP client. The accounts
// must be in the Store itself, not on a backend.
type Finder struct {
	Store mailstore.Mail
	Index mailstore.Searcher // nil: each search reads all messages
	// Guest is the account of the user who searches, if the mailboxes belong to other users. In some
	// of them, guests have a private \Seen.
	Guest mailbox.AccountID
}

// A Query has the keys of one search. Several goroutines may use it.
type Query struct {
	finder  Finder
	keys    imapwire.SearchAnd
	indexed imapwire.SearchKey // the keys for the index; nil: the index would exclude nothing
	began   time.Time          // OLDER and YOUNGER count from this time
}

// Parse reads search keys as a client sends them after "SEARCH ", in UTF-8 and on one line. Keys
// with sequence numbers are an error, because only a client with a selected mailbox has these
// numbers. In a set of UIDs, "*" is the highest possible UID. All errors are of kind Cannot.
func (f Finder) Parse(keys string) (*Query, error) {
	refuse := func(text string) (*Query, error) {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "read the search keys", Text: text}
	}
	switch {
	case strings.TrimSpace(keys) == "":
		return refuse("there are none; ALL finds all messages")
	case strings.ContainsAny(keys, "\r\n\x00"):
		return refuse("they must be on one line")
	}
	errLiteral := errors.New("a text in braces is a literal of IMAP: use quotes instead")
	d := imapwire.Decoder{Limits: imapwire.DefaultLimits(), UTF8: true, Continue: func() error { return errLiteral }}
	d.Reset(bufio.NewReader(strings.NewReader("a SEARCH " + strings.TrimSpace(keys) + "\r\n")))
	_, err := d.Command()
	var args imapwire.Search
	if err == nil {
		args, err = d.Search()
	}
	if err == nil && args.Extended {
		return refuse("RETURN is not possible here")
	}
	var q *Query
	if err == nil {
		q, err = f.query(args.Key)
	}
	if st, ok := errors.AsType[*statusError](err); ok {
		return refuse(st.text)
	}
	if err != nil {
		return refuse(err.Error())
	}
	return q, nil
}

// query returns a Query with these keys.
func (f Finder) query(keys imapwire.SearchAnd) (*Query, error) {
	q := &Query{finder: f, keys: keys, indexed: indexQuery(keys), began: time.Now()}
	_, err := q.newSearch(context.Background(), &mailstore.Info{})
	return q, err
}

// newSearch returns a search of a mailbox that no client has selected.
func (q *Query) newSearch(ctx context.Context, box *mailstore.Info) (*search, error) {
	s := &search{searchScope: &searchScope{
		store:    q.finder.Store,
		index:    q.finder.Index,
		commands: ctx,
		began:    q.began,
		box:      box.ID,
		guest:    q.finder.Guest,
		recent:   imap.UIDSet{{Start: max(box.RecentFrom, 1), Stop: maxUID}},
		resolve: func(set imap.NumSet) (imap.UIDSet, error) {
			uids, ok := set.(imap.UIDSet)
			if !ok || imap.IsSearchRes(uids) {
				return nil, bad("messages have numbers only for a client; use UID with a set of UIDs, or ALL")
			}
			return uidset.Static(uids), nil
		},
	}}
	return s, s.compile(q.keys)
}

// Find returns the messages of a mailbox that match all keys. If some messages cannot be read, Find
// returns the matches among the others, together with an error.
func (q *Query) Find(ctx context.Context, box mailstore.Info) (imap.UIDSet, error) {
	found, err := q.find(ctx, &box, time.Time{})
	return uidset.Of(found.uids...), err
}

// find is Find with a deadline. A zero deadline is none.
func (q *Query) find(ctx context.Context, box *mailstore.Info, deadline time.Time) (result found, err error) {
	if box.Counts.Messages == 0 {
		return found{}, nil
	}
	s, err := q.newSearch(ctx, box)
	if err != nil {
		return found{}, err
	}
	var failures searchFailures
	s.deadline = deadline
	s.messageFailed = failures.add
	s.indexFailed = func(err error) { failures.index = err }
	uids := s.within
	if box.Counts.UIDNext > 1 {
		uids = uidset.Intersect(uids, imap.UIDSet{{Start: 1, Stop: box.Counts.UIDNext - 1}}) // for a few messages, the index is not read
	}
	if s.index != nil && q.indexed != nil && len(uids) > 0 {
		uids, _ = s.narrow(ctx, q.indexed, uids) // after an error, all messages are read
	}
	result, err = s.inStages(uids, func(stage searchStage, uids imap.UIDSet) (found, error) {
		var some found
		err := s.evaluate(ctx, stage, uids, ctx.Err, &some)
		return some, err
	})
	switch {
	case ctx.Err() != nil:
		return found{}, context.Cause(ctx)
	case err != nil:
		return found{}, err
	}
	return result, failures.err()
}

// searchFailures are the failures of a search that its result does not show.
type searchFailures struct {
	messages int // that could not be read
	first    imap.UID
	cause    error // for the first message
	index    error // the text of attachments was not searched
}

func (f *searchFailures) add(uid imap.UID, err error) {
	if f.messages == 0 {
		f.first, f.cause = uid, err
	}
	f.messages++
}

func (f *searchFailures) err() error {
	const op = "find messages"
	var errs []error
	if f.messages > 0 {
		text := fmt.Sprintf("number of messages that could not be read: %d; the first has the UID %d", f.messages, f.first)
		errs = append(errs, &mailbox.Error{Kind: mailbox.KindOf(f.cause), Op: op, Text: text, Err: f.cause})
	}
	if f.index != nil {
		const text = "the text of attachments was not searched"
		errs = append(errs, &mailbox.Error{Kind: mailbox.KindOf(f.index), Op: op, Text: text, Err: f.index})
	}
	return errors.Join(errs...)
}
