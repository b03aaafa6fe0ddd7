package imapserver

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
)

// keysForBackend returns the keys with which the backend can do the whole search among candidates,
// or nil. That saves loading the flags of all candidates.
func (sr *searcher) keysForBackend(s *search, keys imapwire.SearchAnd, candidates imap.UIDSet) (forwarded imapwire.SearchAnd) {
	if s.upstream == nil || !s.needsOnlyUIDs || !sr.client.loadsFlags() {
		return nil
	}
	for _, key := range keys {
		if _, isSet := key.(imapwire.SearchSet); isSet {
			continue // it has chosen the candidates
		}
		if !imapwire.EveryKey(key, isKnownToBackend) {
			return nil
		}
		forwarded = append(forwarded, key)
	}
	if sr.session.hasFlagsOf(candidates) {
		return nil
	}
	return forwarded
}

// isKnownToBackend reports whether a key means the same at the backend. Numbers and \Recent belong to
// the client's session.
func isKnownToBackend(key imapwire.SearchKey) bool {
	switch k := key.(type) {
	case imapwire.SearchSet, imapwire.SearchModSeq:
		return false
	case imapwire.SearchFlag:
		return imap.Flag(k) != imapwire.FlagRecent
	}
	return true
}

// hasFlagsOf reports whether this node has the flags of all these messages in memory.
func (s *session) hasFlagsOf(uids imap.UIDSet) bool {
	for chunk := range uidset.Chunks(uids, pageSize) {
		if len(s.view.CachedFlags(chunk)) < int(uidset.Count(chunk)) {
			return false
		}
	}
	return true
}

// findAtBackend lets the backend evaluate all keys.
func (sr *searcher) findAtBackend(s *search, keys imapwire.SearchAnd, candidates imap.UIDSet) (found, error) {
	var matches imap.UIDSet
	err := whileConnected(sr.client, func(ctx context.Context) (err error) {
		matches, err = s.upstream.Search(ctx, s.box, candidates, keys)
		return err
	})
	if err != nil {
		return found{}, err
	}
	live := sr.session.view.ResolveUIDs(uidset.Intersect(matches, candidates)).UIDs
	return found{uids: uidset.List(live)}, nil
}
