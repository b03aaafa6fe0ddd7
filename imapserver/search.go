package imapserver

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/imapserver/wire"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailbox/uidset"
	"github.com/starling-mail/starling/mailstore"
)

// search is SEARCH and UID SEARCH (RFC 9051 §6.4.4, RFC 5182).
func (c *conn) search() error {
	args, err := c.dec.Search()
	context, err := c.newContext(&args, err)
	s := c.newSearch()
	s.ends = endsOf(&args)
	found, err := c.findFor(s, &args, err)
	if err != nil {
		return err
	}
	if err := c.writeFound(&args, found); err != nil {
		return err
	}
	c.startContext(context, s, found.uids)
	return nil
}

// findFor evaluates the search keys of a command whose arguments were read with the error err. If
// the command fails with NO, it empties the saved result that it should have replaced.
func (c *conn) findFor(s *search, args *wire.Search, err error) (result found, _ error) {
	if err == nil {
		err = c.requireModSeqs(args.ModSeq)
	}
	if err == nil {
		err = c.announceSearched(args.Key)
	}
	if err == nil {
		if args.ModSeq {
			c.useCondStore()
		}
		s.needsOnlyUIDs = !args.ModSeq && !args.Update
		result, err = c.find(s, args.Key)
	}
	return result, c.unsave(args, err)
}

// unsave empties the saved result of a search if a command that should have replaced it fails with
// NO (RFC 5182 §2.1). It returns err.
func (c *conn) unsave(args *wire.Search, err error) error {
	if err != nil && args.Extended && args.Return.ReturnSave {
		if st := statusFor(err); st != nil && st.kind == imap.StatusResponseTypeNo {
			c.session.saved = nil
		}
	}
	return err
}

// newSearch returns a search of the selected mailbox, without keys. If no mailbox is selected, it has
// only a deadline.
func (c *conn) newSearch() *search {
	scope := &searchScope{
		store:         c.srv.opts.Store,
		index:         c.srv.opts.Index,
		upstream:      c.account.searcher,
		commands:      c.ctx(),
		closing:       c.srv.closing,
		began:         c.began,
		hasView:       true,
		resolve:       c.resolveKey,
		messageFailed: c.messageFailed,
		indexFailed:   c.indexFailed,
	}
	if s := c.session; s != nil {
		scope.box = s.box
		scope.guest = c.visitor(s.guest)
		scope.recent = s.recent
		scope.reach = s.view.Reach
	}
	if limit := c.srv.settings.Load().SearchTimeout; limit > 0 {
		scope.deadline = time.Now().Add(limit)
	}
	return &search{searchScope: scope}
}

// resolveKey returns the messages that a set among search keys names. Numbers without a message are
// ignored.
func (c *conn) resolveKey(set imap.NumSet) (imap.UIDSet, error) {
	if imap.IsSearchRes(set) {
		return c.session.saved, nil
	}
	if _, ok := set.(imap.SeqSet); ok {
		c.byNumber = true
	}
	return c.session.view.Ranges(set), nil
}

func (c *conn) messageFailed(uid imap.UID, err error) {
	c.log(c.srv.opts.Log.Error()).Err(err).Str("mailbox", c.session.name).Uint32("uid", uint32(uid)).Msg("message cannot be searched")
}

func (c *conn) indexFailed(err error) {
	c.logFailure(zerolog.WarnLevel, "SEARCH", err, "search index failed: attachments are not searched")
}

// find evaluates a search over the existing messages that the client knows. First it evaluates the
// keys that need only flags. For the remaining messages it then evaluates the other keys: with data
// from the store, or on a backend. s must be new.
func (c *conn) find(s *search, keys wire.SearchAnd) (found, error) {
	if c.account.lacks != 0 && !wire.EveryKey(keys, func(k wire.SearchKey) bool { return !c.lacks(entryOf(k).needs) }) {
		return found{}, errUnknown
	}
	if err := s.compile(keys); err != nil {
		return found{}, err
	}
	candidates, err := c.account.messages.sift(c, c.session.view.ResolveUIDs(s.within).UIDs, s.filter(keys, mailstore.Filter{}))
	if err != nil || len(candidates) == 0 {
		return found{}, err
	}
	stored := len(s.byRows)+len(s.byTexts) > 0
	switch {
	case len(s.byFlags) == 0 && !stored:
		return found{uids: uidset.List(candidates)}, nil
	case len(s.byFlags) == 0 && s.upstream == nil:
		return c.findStored(s, keys, candidates) // no flags are needed
	}
	if forwarded := c.keysForBackend(s, keys, candidates); forwarded != nil {
		return c.findAtBackend(s, forwarded, candidates)
	}
	result, err := c.findByFlags(s, s.byFlags, candidates)
	if err != nil || !stored || len(result.uids) == 0 {
		return result, err
	}
	left := uidset.Of(result.uids...)
	if s.upstream == nil {
		return c.findStored(s, keys, left)
	}
	s.decided = left
	if err := c.askUpstream(s, left); err != nil {
		return found{}, err
	}
	return c.findByFlags(s, s.byTexts, left)
}

// findByFlags evaluates keys that need only flags, or whose results are known. The view has the flags,
// and knows which messages exist.
func (c *conn) findByFlags(s *search, keys matchers, uids imap.UIDSet) (result found, err error) {
	m := candidate{search: s} // one for all messages, because flags need no other data
	for chunk := range uidset.Chunks(uids, c.flagsAtOnce()) {
		if err := s.checkDeadline(); err != nil {
			return found{}, err
		}
		c.rows, err = c.session.view.Flags(c.ctx(), chunk, c.rows[:0])
		if err != nil {
			return found{}, err
		}
		for i := range c.rows {
			m.FlagRow = c.rows[i]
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
func (c *conn) findStored(s *search, keys wire.SearchAnd, uids imap.UIDSet) (found, error) {
	searched, query := uids, indexQuery(keys)
	if s.index != nil {
		c.writeLeftOut(keys, uids)
	}
	if s.index != nil && query != nil {
		var failed error
		err := c.whileConnected(func(ctx context.Context) error {
			uids, failed = s.narrow(ctx, query, uids)
			return nil
		})
		switch {
		case err != nil:
			return found{}, err
		case failed != nil && s.closing.Err() != nil:
			return found{}, errClosing
		case failed != nil:
			c.logFailure(zerolog.WarnLevel, "SEARCH", failed, "search index failed: all messages are read instead")
		}
	}
	memory, learns := s.index.(mailstore.LearningSearcher)
	learns = learns && query != nil && learnable(keys)
	var known imap.UIDSet // matches that need not be read again, unless the answer has their mod-sequences
	if m, ok := memory.(remembering); ok && learns && wire.EveryKey(keys, isNoModSeq) {
		known = m.Matches(s.box, query)
	}
	scan := func(stage searchStage, uids imap.UIDSet) (found, error) { return c.scan(s, keys, stage, uids) }
	result, rest, err := s.fromEnds(uids, func(uids imap.UIDSet) (found, error) {
		f, err := s.inStages(uidset.Subtract(uids, known), scan)
		if len(known) > 0 {
			f.uids = append(f.uids, uidset.List(uidset.Intersect(uids, known))...)
			slices.Sort(f.uids)
		}
		return f, err
	})
	c.writeNewKeywords()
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
	Matches(box mailbox.ID, key wire.SearchKey) imap.UIDSet
}

func isNoModSeq(key wire.SearchKey) bool {
	_, is := key.(wire.SearchModSeq)
	return !is
}

// learnable reports whether a search gives an exact answer to the query that indexQuery makes of its
// keys. The messages compared with this query have the right flags already.
func learnable(keys wire.SearchAnd) bool {
	return !slices.ContainsFunc(keys, func(k wire.SearchKey) bool { return !needsOnlyFlags(k) && !exactlyIndexed(k) })
}

// writeLeftOut tells the client if attachments were not searched, because the index has no text of
// them.
func (c *conn) writeLeftOut(key wire.SearchKey, uids imap.UIDSet) {
	index, ok := c.srv.opts.Index.(mailstore.AttachmentSearcher)
	if !ok || !containsText(key, func(t wire.SearchText) bool { return t.In != wire.InHeader && t.Text != "" }) {
		return
	}
	messages, err := index.Attachments(c.ctx(), c.session.box, uids, mailstore.LeftOut)
	if err == nil && len(messages) > 0 { // the search itself reports errors of the index
		c.untagged(imap.StatusResponseTypeOK, "", fmt.Sprint("messages with attachments that were not searched: ", uidset.Count(messages)))
	}
}

// A delegated is a key that a backend evaluates.
type delegated struct {
	key   wire.SearchKey
	found imap.UIDSet
}

// maxDelegated limits the questions to a backend for one SEARCH. A group of keys that do not depend
// on flags takes one.
const maxDelegated = 64

// delegate compiles a key that the backend evaluates.
func (s *search) delegate(key wire.SearchKey) (matcher, error) {
	if len(s.delegated) >= maxDelegated {
		return matcher{}, no(imap.ResponseCodeLimit, "the search mixes texts and flags in too many places")
	}
	x := &delegated{key: key}
	s.delegated = append(s.delegated, x)
	return matcher{byBody, func(m *candidate) (bool, error) { return x.found.Contains(m.UID), nil }}, nil
}

// askUpstream lets the backend evaluate the keys that were delegated to it.
func (c *conn) askUpstream(s *search, uids imap.UIDSet) error {
	for _, x := range s.delegated {
		if err := s.checkDeadline(); err != nil {
			return err
		}
		if err := c.whileConnected(func(ctx context.Context) (err error) {
			x.found, err = s.upstream.Search(ctx, s.box, uids, x.key)
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// groupUnchanging combines the keys for the backend into one, so that one question is enough.
func groupUnchanging(keys wire.SearchAnd) wire.SearchAnd {
	var ours, theirs wire.SearchAnd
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
