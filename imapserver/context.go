package imapserver

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/tracker"
	"github.com/starling-mail/starling/msn"
)

// A searchContext is a SEARCH or SORT with the return option UPDATE: the client is told when the
// result changes (RFC 5267 §4.3).
type searchContext struct {
	tag   string // of the SEARCH or SORT
	byUID bool   // the result has UIDs, not sequence numbers
	keys  contextKeys
	fetch *imapwire.FetchItems // to send for each new message in the result (RFC 5465 §7); nil: none

	result msn.Index // the messages in the result, as the client knows it
	// For SORT, criteria has the sort criteria, and order the messages of result in their order.
	criteria []imapwire.SortCriterion
	order    []imap.UID

	// The state of the mailbox, and the last message that the client knew, when the search began.
	began tracker.Moment
	last  imap.UID
}

// contexts has the searchContexts of a session.
type contexts struct {
	searches []*searchContext
	// The results take account of all flag changes up to the moment flags, and of all messages up to
	// the UID last.
	flags tracker.Moment
	last  imap.UID
}

// context returns the searchContext of the command with this tag, or nil.
func (s *session) context(tag string) *searchContext {
	if s.contexts != nil {
		for _, x := range s.contexts.searches {
			if x.tag == tag {
				return x
			}
		}
	}
	return nil
}

// newContext returns a searchContext for a SEARCH or SORT, or nil if the client has not requested
// UPDATE. When the client has got the result, the caller passes the searchContext to startContext.
func (cmd searchCommands) newContext(args *imapwire.Search) (*searchContext, error) {
	if !args.Update {
		return nil, nil
	}
	if cmd.session.context(cmd.current.tag) != nil {
		return nil, bad("an earlier search with this tag still reports changes") // RFC 5267 §4.3
	}
	if args.UpdateFetch != nil {
		if err := cmd.client.allowNews(args.UpdateFetch); err != nil {
			return nil, err
		}
	}
	x := &searchContext{tag: cmd.current.tag, byUID: cmd.current.byUID, fetch: args.UpdateFetch, began: cmd.session.view.Now()}
	x.keys.set(cmd.session, args.Key)
	_, x.last = cmd.session.view.Told()
	return x, nil
}

// startContext keeps the result of the search s up to date from now on. uids are the messages
// found. For a SORT, x has criteria and order. If x is nil, startContext does nothing.
func (cmd searchCommands) startContext(x *searchContext, s *search, uids []imap.UID) {
	if x == nil {
		return
	}
	all := cmd.session.contexts
	switch {
	case all != nil && len(all.searches) >= cmd.settings.Load().SearchContexts:
		cmd.enc.NoUpdate(x.tag, "too many searches report changes, CANCELUPDATE ends one")
		return
	case x.keys.ages:
		cmd.enc.NoUpdate(x.tag, "no changes are reported for OLDER and YOUNGER")
		return
	case slices.ContainsFunc(x.criteria, func(by imapwire.SortCriterion) bool { return by.Key == imapwire.SortRelevancy }):
		cmd.enc.NoUpdate(x.tag, "no changes are reported for results sorted by RELEVANCY")
		return
	}
	for _, uid := range uids {
		x.result.Add(uid)
	}
	x.keys.remember(s, uids)
	if all == nil {
		all = &contexts{flags: x.began, last: x.last}
		cmd.session.contexts = all
	}
	all.searches = append(all.searches, x)
}

// cancelUpdate is CANCELUPDATE (RFC 5267 §4.3.5).
func (cmd searchCommands) cancelUpdate() error {
	tags, err := cmd.dec.CancelUpdate()
	if err != nil {
		return err
	}
	for _, tag := range tags {
		if cmd.session.context(tag) == nil {
			return bad("no search with this tag reports changes")
		}
	}
	for _, tag := range tags {
		cmd.session.endContext(tag)
	}
	return nil
}

// endContext forgets the searchContext of the command with this tag, if there is one.
func (s *session) endContext(tag string) {
	if s.contexts == nil {
		return
	}
	s.contexts.searches = slices.DeleteFunc(s.contexts.searches, func(x *searchContext) bool { return x.tag == tag })
	if len(s.contexts.searches) == 0 {
		s.contexts = nil
	}
}
