package imapserver

import (
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/msn"
)

// contextKeys are the keys of a search that is repeated for new and changed messages.
type contextKeys struct {
	// A message must match all keys. Its result for the lasting ones never changes.
	changing, lasting imapwire.SearchAnd
	// If there are keys of both kinds, decided has the messages whose result for the lasting keys is
	// known, and matching those of them that match.
	decided, matching msn.Index

	star bool // some keys depend on which message is the last one
	ages bool // some keys depend on the present time
}

// set sets the keys.
func (k *contextKeys) set(s *session, keys imapwire.SearchAnd) {
	for _, key := range k.fixAll(s, keys) {
		if unchanging(key) {
			k.lasting = append(k.lasting, key)
		} else {
			k.changing = append(k.changing, key)
		}
	}
}

// fix replaces sequence numbers and "$" in key by the UIDs of the messages that they mean now (RFC
// 5267 §4.3).
func (k *contextKeys) fix(s *session, key imapwire.SearchKey) imapwire.SearchKey {
	switch key := key.(type) {
	case imapwire.SearchAnd:
		return imapwire.SearchAnd(k.fixAll(s, key))
	case imapwire.SearchOr:
		return imapwire.SearchOr(k.fixAll(s, key))
	case imapwire.SearchNot:
		return imapwire.SearchNot{Key: k.fix(s, key.Key)}
	case imapwire.SearchAge:
		k.ages = true
	case imapwire.SearchSet:
		var uids imap.UIDSet
		switch set := key.Set.(type) {
		case imap.SeqSet:
			uids = s.view.Ranges(set)
		case imap.UIDSet:
			if !imap.IsSearchRes(set) {
				k.star = k.star || slices.ContainsFunc(set, func(r imap.UIDRange) bool { return r.Start == 0 || r.Stop == 0 })
				return key
			}
			uids = s.saved
		}
		if len(uids) == 0 {
			return imapwire.SearchNot{Key: imapwire.SearchAnd{}} // an empty UIDSet could mean "$"
		}
		return imapwire.SearchSet{Set: uids}
	}
	return key
}

func (k *contextKeys) fixAll(s *session, keys []imapwire.SearchKey) []imapwire.SearchKey {
	fixed := make([]imapwire.SearchKey, len(keys))
	for i, key := range keys {
		fixed[i] = k.fix(s, key)
	}
	return fixed
}

// find returns those of uids that match now. If the client does not know a message, or the message
// is expunged, it does not match.
func (k *contextKeys) find(sr *searcher, uids imap.UIDSet) (imap.UIDSet, error) {
	known := among(&k.decided, uids)
	var result imap.UIDSet
	if candidates := among(&k.matching, known); len(candidates) > 0 {
		found, err := sr.find(sr.newSearch(), slices.Concat(k.changing, imapwire.SearchAnd{imapwire.SearchSet{Set: candidates}}))
		if err != nil {
			return nil, err
		}
		result = uidset.Of(found.uids...)
	}
	rest := uidset.Subtract(uids, known)
	if len(rest) == 0 {
		return result, nil
	}
	s := sr.newSearch()
	found, err := sr.find(s, slices.Concat(k.changing, k.lasting, imapwire.SearchAnd{imapwire.SearchSet{Set: rest}}))
	if err != nil {
		return nil, err
	}
	k.remember(s, found.uids)
	return uidset.Merge(append(result, uidset.Of(found.uids...)...)), nil
}

// remember notes which messages match the lasting keys, so that these messages need not be read
// again when their flags change. found is the result of s, a search by all keys.
func (k *contextKeys) remember(s *search, found []imap.UID) {
	if len(k.changing) == 0 || len(k.lasting) == 0 {
		return
	}
	for _, uid := range found {
		k.decided.Add(uid)
		k.matching.Add(uid)
	}
	if slices.ContainsFunc(k.changing, func(key imapwire.SearchKey) bool { return !needsOnlyFlags(key) }) {
		return // a message may not match for other reasons than the lasting keys
	}
	for _, r := range s.decided {
		k.decided.AddRange(r.Start, r.Stop)
	}
}

// among returns those of uids that x has.
func among(x *msn.Index, uids imap.UIDSet) (both imap.UIDSet) {
	for _, r := range uids {
		both = x.AppendRuns(both, r.Start, r.Stop)
	}
	return both
}
