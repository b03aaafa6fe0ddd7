package imapserver

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/guarded"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/mailbox"
)

// A searcher finds the messages that match search keys: in the view, in the store or on a backend. It
// does not write the result.
type searcher struct {
	client  searcherClient
	current *commandState
	account *account
	session *session           // nil unless selected
	rows    *[]tracker.FlagRow // the connection's buffer
	access  access

	store    mailstore.Mail
	index    mailstore.Searcher // may be nil
	settings *atomic.Pointer[Settings]
	workers  *searchWorkers
	log      *zerolog.Logger
}

// A searcherClient is the part of a conn that a searcher uses.
type searcherClient interface {
	waitingClient
	stoppable
	flagsAtOnce() uint32
	loadsFlags() bool
	log(e *zerolog.Event) *zerolog.Event
	logFailure(level zerolog.Level, command string, err error, what string)
	reader() guarded.Reader
	untagged(kind imap.StatusResponseType, code imap.ResponseCode, text string)
	visitor(isGuest bool) mailbox.AccountID
	writeNewKeywords()
}

func (c *conn) searcher() *searcher {
	c.lastSearcher = searcher{
		client:   c,
		current:  &c.commandState,
		account:  &c.account,
		session:  c.session,
		rows:     &c.rows,
		access:   c.access(),
		store:    c.srv.opts.Store,
		index:    c.srv.opts.Index,
		settings: &c.srv.settings,
		workers:  &c.srv.workers,
		log:      &c.srv.opts.Log,
	}
	return &c.lastSearcher
}

// newSearch returns a search of the selected mailbox, without keys. If no mailbox is selected, it has
// only a deadline.
func (sr *searcher) newSearch() *search {
	scope := &searchScope{
		store:         sr.store,
		index:         sr.index,
		upstream:      sr.account.backend,
		commands:      sr.client.ctx(),
		session:       sr.client,
		began:         sr.current.began,
		hasView:       true,
		resolve:       sr.resolveKey,
		messageFailed: sr.messageFailed,
		indexFailed:   sr.indexFailed,
	}
	if s := sr.session; s != nil {
		scope.box = s.box
		scope.guest = sr.client.visitor(s.guest)
		scope.recent = s.recent
		scope.reach = s.view.Reach
	}
	if limit := sr.settings.Load().SearchTimeout; limit > 0 {
		scope.deadline = time.Now().Add(limit)
	}
	return &search{searchScope: scope}
}

// resolveKey returns the messages that a set among search keys names. Numbers without a message are
// ignored.
func (sr *searcher) resolveKey(set imap.NumSet) (imap.UIDSet, error) {
	if imap.IsSearchRes(set) {
		return sr.session.saved, nil
	}
	if _, ok := set.(imap.SeqSet); ok {
		sr.current.byNumber = true
	}
	return sr.session.view.Ranges(set), nil
}

func (sr *searcher) messageFailed(uid imap.UID, err error) {
	sr.client.log(sr.log.Error()).Err(err).Str("mailbox", sr.session.name).Uint32("uid", uint32(uid)).Msg("message cannot be searched")
}

func (sr *searcher) indexFailed(err error) {
	sr.client.logFailure(zerolog.WarnLevel, "SEARCH", err, "search index failed: attachments are not searched")
}

// find evaluates a search over the existing messages that the client knows. First it evaluates the
// keys that need only flags. For the remaining messages it then evaluates the other keys: with data
// from the store, or on a backend. s must be new.
func (sr *searcher) find(s *search, keys imapwire.SearchAnd) (found, error) {
	if sr.account.lacks != 0 && !imapwire.EveryKey(keys, func(k imapwire.SearchKey) bool { return !sr.account.lacksAny(entryOf(k).needs) }) {
		return found{}, errUnknown
	}
	end, err := sr.takeKeyMemory(keys, s.deadline)
	if err != nil {
		return found{}, err
	}
	defer end()
	if err := s.compile(keys); err != nil {
		return found{}, err
	}
	uids := sr.session.view.ResolveUIDs(s.within).UIDs
	result, err := sr.findAmong(s, keys, uids)
	if err != nil {
		return result, err
	}
	return result, sr.client.reader().Permit(sr.client.ctx(), lastOf(uids))
}

// findAmong continues find with a compiled search.
func (sr *searcher) findAmong(s *search, keys imapwire.SearchAnd, uids imap.UIDSet) (found, error) {
	candidates, err := sr.account.messages.sift(sr, uids, s.filter(keys, mailstore.Filter{}))
	if err != nil || len(candidates) == 0 {
		return found{}, err
	}
	stored := len(s.byRows)+len(s.byTexts) > 0
	switch {
	case len(s.byFlags) == 0 && !stored:
		return found{uids: uidset.List(candidates)}, nil
	case len(s.byFlags) == 0 && s.upstream == nil:
		return sr.findStored(s, keys, candidates) // no flags are needed
	}
	if forwarded := sr.keysForBackend(s, keys, candidates); forwarded != nil {
		return sr.findAtBackend(s, forwarded, candidates)
	}
	result, err := sr.findByFlags(s, s.byFlags, candidates)
	if err != nil || !stored || len(result.uids) == 0 {
		return result, err
	}
	left := uidset.Of(result.uids...)
	if s.upstream == nil {
		return sr.findStored(s, keys, left)
	}
	s.decided = left
	if err := sr.askUpstream(s, left); err != nil {
		return found{}, err
	}
	return sr.findByFlags(s, s.byTexts, left)
}

// findByFlags evaluates keys that need only flags, or whose results are known. The view has the flags,
// and knows which messages exist.
func (sr *searcher) findByFlags(s *search, keys matchers, uids imap.UIDSet) (result found, err error) {
	m := candidate{search: s} // one for all messages, because flags need no other data
	for chunk := range uidset.Chunks(uids, sr.client.flagsAtOnce()) {
		if err := s.checkDeadline(); err != nil {
			return found{}, err
		}
		rows, err := sr.session.view.Flags(sr.client.ctx(), chunk, (*sr.rows)[:0])
		*sr.rows = rows
		if err != nil {
			return found{}, err
		}
		for i := range rows {
			m.FlagRow = rows[i]
			ok, err := keys.all(&m)
			if err != nil {
				return found{}, err
			}
			if ok {
				result.add(m.UID, m.ModSeq)
			}
		}
	}
	return result, nil
}

// findStored evaluates the keys that need data from the store. Before that, the index excludes
// messages that cannot match.
func (sr *searcher) findStored(s *search, keys imapwire.SearchAnd, uids imap.UIDSet) (found, error) {
	searched, query := uids, indexQuery(keys)
	if s.index != nil {
		sr.writeLeftOut(keys, uids)
	}
	if s.index != nil && query != nil {
		var failed error
		err := whileConnected(sr.client, func(ctx context.Context) error {
			uids, failed = s.narrow(ctx, query, uids)
			return nil
		})
		switch {
		case err != nil:
			return found{}, err
		case failed != nil && s.checkStopped() != nil:
			return found{}, s.checkStopped()
		case failed != nil:
			sr.client.logFailure(zerolog.WarnLevel, "SEARCH", failed, "search index failed: all messages are read instead")
		}
	}
	memory, learns := s.index.(mailstore.LearningSearcher)
	learns = learns && query != nil && learnable(keys)
	var known imap.UIDSet // matches that need not be read again, unless the answer has their mod-sequences
	if m, ok := memory.(remembering); ok && learns && imapwire.EveryKey(keys, isNoModSeq) {
		known = m.Matches(s.box, query)
	}
	scan := func(stage searchStage, uids imap.UIDSet) (found, error) { return sr.scan(s, keys, stage, uids) }
	result, rest, err := s.fromEnds(uids, func(uids imap.UIDSet) (found, error) {
		f, err := s.inStages(uidset.Subtract(uids, known), scan)
		if len(known) > 0 {
			f.uids = append(f.uids, uidset.List(uidset.Intersect(uids, known))...)
			slices.Sort(f.uids)
		}
		return f, err
	})
	sr.client.writeNewKeywords()
	if err != nil || s.unread.Load() {
		return result, err
	}
	s.decided = uidset.Subtract(searched, rest)
	if learns {
		memory.Learn(s.box, query, s.decided, uidset.Of(result.uids...))
	}
	return result, nil
}

// A remembering index tells the matches that it has learnt, as search.Memory does.
type remembering interface {
	Matches(box mailbox.ID, key imapwire.SearchKey) imap.UIDSet
}

func isNoModSeq(key imapwire.SearchKey) bool {
	_, is := key.(imapwire.SearchModSeq)
	return !is
}

// learnable reports whether a search gives an exact answer to the query that indexQuery makes of its
// keys. The messages compared with this query have the right flags already.
func learnable(keys imapwire.SearchAnd) bool {
	return !slices.ContainsFunc(keys, func(k imapwire.SearchKey) bool { return !needsOnlyFlags(k) && !exactlyIndexed(k) })
}

// writeLeftOut tells the client if attachments were not searched, because the index has no text of
// them.
func (sr *searcher) writeLeftOut(key imapwire.SearchKey, uids imap.UIDSet) {
	index, ok := sr.index.(mailstore.AttachmentSearcher)
	if !ok || !containsText(key, func(t imapwire.SearchText) bool { return t.In != imapwire.InHeader && t.Text != "" }) {
		return
	}
	messages, err := index.Attachments(sr.client.ctx(), sr.session.box, uids, mailstore.LeftOut)
	if err == nil && len(messages) > 0 { // the search itself reports errors of the index
		text := fmt.Sprint("messages with attachments that were not searched: ", uidset.Count(messages))
		sr.client.untagged(imap.StatusResponseTypeOK, "", text)
	}
}

// A delegated is a key that a backend evaluates.
type delegated struct {
	key   imapwire.SearchKey
	found imap.UIDSet
}

// maxDelegated limits the questions to a backend for one SEARCH. A group of keys that do not depend
// on flags takes one.
const maxDelegated = 64

// delegate compiles a key that the backend evaluates.
func (s *search) delegate(key imapwire.SearchKey) (matcher, error) {
	if len(s.delegated) >= maxDelegated {
		return matcher{}, no(imap.ResponseCodeLimit, "the search mixes texts and flags in too many places")
	}
	x := &delegated{key: key}
	s.delegated = append(s.delegated, x)
	return matcher{byBody, func(m *candidate) (bool, error) { return x.found.Contains(m.UID), nil }}, nil
}

// askUpstream lets the backend evaluate the keys that were delegated to it.
func (sr *searcher) askUpstream(s *search, uids imap.UIDSet) error {
	for _, x := range s.delegated {
		if err := s.checkDeadline(); err != nil {
			return err
		}
		if err := whileConnected(sr.client, func(ctx context.Context) (err error) {
			x.found, err = s.upstream.Search(ctx, s.box, uids, x.key)
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// groupUnchanging combines the keys for the backend into one, so that one SEARCH is enough.
func groupUnchanging(keys imapwire.SearchAnd) imapwire.SearchAnd {
	var ours, theirs imapwire.SearchAnd
	for _, k := range keys {
		if unchanging(k) {
			theirs = append(theirs, k)
		} else {
			ours = append(ours, k)
		}
	}
	switch len(theirs) {
	case 0:
		return ours
	case 1:
		return append(ours, theirs[0])
	}
	return append(ours, theirs)
}
