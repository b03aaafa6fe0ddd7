package imapserver

import (
	"cmp"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A keyEntry has all that the server knows of a search key, except for its syntax (package imapwire).
type keyEntry struct {
	needs   mailstore.Ability // that the account's store must have
	cost    cost
	fields  mailstore.Fields // of a row that match reads
	indexed bool             // an index can leave out messages that do not match
	match   match
	// prepare makes match for one search, if match is nil. It is the same function for all keys of
	// a type, because one command may have thousands of sets or texts.
	prepare func(*search, imapwire.SearchKey) (match, error)
}

// A match function reports whether a message matches.
type match func(*candidate) (bool, error)

// cost is the most expensive data that a match function reads.
type cost uint8

const (
	byFlags  cost = iota // flags kept by the tracker
	byRow                // a row of the store
	byHeader             // the message's header
	byBody               // the whole message
)

// entryOf returns the entry of a key that does not consist of other keys. A new key needs an entry
// here, and its syntax in package imapwire.
func entryOf(key imapwire.SearchKey) keyEntry {
	switch k := key.(type) {
	case imapwire.SearchSet:
		return keyEntry{prepare: func(s *search, key imapwire.SearchKey) (match, error) {
			set, err := s.resolve(key.(imapwire.SearchSet).Set)
			return func(m *candidate) (bool, error) { return set.Contains(m.UID), nil }, err
		}}
	case imapwire.SearchFlag:
		if imap.Flag(k) == imapwire.FlagRecent {
			return keyEntry{match: func(m *candidate) (bool, error) { return m.recent.Contains(m.UID), nil }}
		}
		return keyEntry{match: func(m *candidate) (bool, error) { return m.Flags.Has(imap.Flag(k)), nil }}
	case imapwire.SearchModSeq:
		return keyEntry{match: func(m *candidate) (bool, error) { return m.ModSeq >= mailbox.ModSeq(k.ModSeq), nil }}
	case imapwire.SearchSize:
		return keyEntry{
			cost:    byRow,
			fields:  mailstore.FieldSize,
			indexed: true,
			match: func(m *candidate) (bool, error) {
				if k.Larger {
					return m.row.Size > k.Size, nil
				}
				return m.row.Size < k.Size, nil
			},
		}
	case imapwire.SearchDate:
		if k.Of == imapwire.DateSent {
			return keyEntry{
				cost:    byRow,
				fields:  mailstore.FieldStructure,
				indexed: true,
				match: func(m *candidate) (bool, error) {
					parsed, err := m.structure()
					return err == nil && !parsed.Date.IsZero() && onDay(parsed.Date, k.When, k.Date), err
				},
			}
		}
		return keyEntry{
			cost:    byRow,
			fields:  mailstore.FieldReceived,
			indexed: true,
			match: func(m *candidate) (bool, error) {
				return onDay(m.row.Received, k.When, k.Date), nil
			},
		}
	case imapwire.SearchText:
		return keyEntry{cost: textCost(k), fields: mailstore.FieldStructure, indexed: true, prepare: prepareText}
	case imapwire.SearchAge:
		return keyEntry{
			needs:  mailstore.Ages,
			cost:   byRow,
			fields: mailstore.FieldReceived,
			match: func(m *candidate) (bool, error) {
				// The resolution is one second, and a message of exactly this age matches both keys (RFC
				// 5032 §2).
				then := m.began.Truncate(time.Second).Add(-time.Duration(k.Seconds) * time.Second)
				if k.Older {
					return !m.row.Received.After(then), nil
				}
				return !m.row.Received.Before(then), nil
			},
		}
	case imapwire.SearchSaved:
		return keyEntry{
			needs:  mailstore.SaveDates,
			cost:   byRow,
			fields: mailstore.FieldSaved,
			match: func(m *candidate) (bool, error) {
				return onDay(m.row.Saved, k.When, k.Date), nil
			},
		}
	case imapwire.SearchSaveDates: // the store has the save date of every message
		return keyEntry{needs: mailstore.SaveDates, cost: byRow, match: func(*candidate) (bool, error) { return true, nil }}
	case imapwire.SearchObjectID:
		prefix := emailPrefix
		if k.Thread {
			prefix = threadPrefix
		}
		id, ok := parseObjectID(prefix, k.ID) // no message has an identifier of another form
		return keyEntry{
			needs:  mailstore.ObjectIDs,
			cost:   byRow,
			fields: mailstore.FieldIDs,
			match: func(m *candidate) (bool, error) {
				if k.Thread {
					return ok && id == m.row.ThreadID, nil
				}
				return ok && id == m.row.EmailID, nil
			},
		}
	}
	return keyEntry{
		cost:    byBody,
		prepare: func(*search, imapwire.SearchKey) (match, error) { return nil, bad("unknown search key") },
	}
}

// prepareText is keyEntry.prepare for a imapwire.SearchText.
func prepareText(s *search, key imapwire.SearchKey) (match, error) {
	k := key.(imapwire.SearchText)
	if !k.Envelope && (k.Fuzzy || k.In != imapwire.InHeader) {
		s.readsBodies = true
	}
	if k.Fuzzy && k.Text != "" {
		s.fuzzy = true
		return newFuzzyText(k).match, nil
	}
	x := &hasText{SearchText: k, Matcher: message.NewMatcher(k.Text)}
	if s.buffers == nil {
		s.buffers = x.Matcher
	}
	return x.match, nil
}

// onDay compares a time with a date, "disregarding time and timezone" (RFC 9051 §6.4.4): it uses the
// day that the time has in its own time zone.
func onDay(t time.Time, when imapwire.DateWhen, date time.Time) bool {
	day := time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, time.UTC)
	switch when {
	case imapwire.Before:
		return day.Before(date)
	case imapwire.Since:
		return !day.Before(date)
	}
	return day.Equal(date)
}

func textCost(k imapwire.SearchText) cost {
	switch {
	case k.Envelope:
		return byRow
	case k.In == imapwire.InHeader:
		return byHeader
	}
	return byBody
}

// needsOnlyFlags reports whether key is evaluated before all keys that need more than flags.
func needsOnlyFlags(key imapwire.SearchKey) bool {
	return imapwire.EveryKey(key, func(k imapwire.SearchKey) bool { return entryOf(k).cost == byFlags })
}

// unchanging reports whether a message gives the same result for key at any time, except if key
// depends on the present time. A backend can evaluate such keys. The key ALL needs no search, so
// the result for it is false.
func unchanging(key imapwire.SearchKey) bool {
	hasKeys := false
	allUnchanging := imapwire.EveryKey(key, func(k imapwire.SearchKey) bool {
		hasKeys = true
		return entryOf(k).cost > byFlags
	})
	return hasKeys && allUnchanging
}

// exactlyIndexed reports whether indexKey keeps the whole of key.
func exactlyIndexed(key imapwire.SearchKey) bool {
	return imapwire.EveryKey(key, func(k imapwire.SearchKey) bool { return entryOf(k).indexed }) &&
		!containsText(key, func(t imapwire.SearchText) bool { return t.Fuzzy })
}

// containsText reports whether key contains a text key that the given function accepts.
func containsText(key imapwire.SearchKey, is func(imapwire.SearchText) bool) bool {
	return !imapwire.EveryKey(key, func(k imapwire.SearchKey) bool {
		t, ok := k.(imapwire.SearchText)
		return !ok || !is(t)
	})
}

// indexQuery returns the key for which the index is asked, or nil if it is not needed: dates and
// sizes alone are faster without it.
func indexQuery(keys imapwire.SearchAnd) imapwire.SearchKey {
	if query := indexKey(keys); query != nil && containsText(query, func(imapwire.SearchText) bool { return true }) {
		return query
	}
	return nil
}

// indexKey converts a key for the index, which knows only unchanging data and exact texts. The new
// key matches all messages that the given one matches, and possibly others. The result is nil if the
// new key would match all messages.
func indexKey(key imapwire.SearchKey) imapwire.SearchKey {
	switch k := key.(type) {
	case imapwire.SearchAnd:
		var and imapwire.SearchAnd
		for _, part := range k {
			if q := indexKey(part); q != nil {
				and = append(and, q)
			}
		}
		if len(and) > 0 {
			return and
		}
		return nil
	case imapwire.SearchOr:
		or := make(imapwire.SearchOr, 0, len(k))
		for _, part := range k {
			q := indexKey(part)
			if q == nil {
				return nil
			}
			or = append(or, q)
		}
		return or
	case imapwire.SearchNot:
		if exactlyIndexed(k) {
			return k
		}
		return nil
	case imapwire.SearchText:
		if k.Fuzzy && k.Text != "" {
			return fuzzyIndexKey(k)
		}
	}
	if entryOf(key).indexed {
		return key
	}
	return nil
}

// A matcher is a compiled key.
type matcher struct {
	cost  cost
	match match
}

// matchers are the compiled parts of a key, the cheapest first.
type matchers []matcher

func (x matchers) sort() {
	slices.SortStableFunc(x, func(a, b matcher) int { return cmp.Compare(a.cost, b.cost) })
}

func (x matchers) cost() cost {
	if len(x) == 0 {
		return byFlags
	}
	return x[len(x)-1].cost
}

func (x matchers) all(m *candidate) (bool, error) {
	for i := range x {
		if ok, err := x[i].match(m); !ok || err != nil {
			return false, err
		}
	}
	return true, nil
}

func (x matchers) any(m *candidate) (bool, error) {
	for i := range x {
		if ok, err := x[i].match(m); ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}

// compile turns the keys of a new search into matchers.
func (s *search) compile(keys imapwire.SearchAnd) error {
	s.within = allUIDs
	if s.upstream != nil {
		keys = groupUnchanging(keys)
	}
	for _, key := range keys {
		switch k := key.(type) {
		case imapwire.SearchSet:
			uids, err := s.resolve(k.Set)
			if err != nil {
				return err
			}
			s.within = uidset.Intersect(s.within, uids)
			continue
		case imapwire.SearchAnd:
			if len(k) == 0 { // ALL
				continue
			}
		}
		m, err := s.matcher(key)
		switch {
		case err != nil:
			return err
		case m.cost == byFlags && s.hasView:
			s.byFlags = append(s.byFlags, m)
		case m.cost <= byRow:
			s.byRows = append(s.byRows, m)
		default:
			s.byTexts = append(s.byTexts, m)
		}
	}
	if s.fuzzy && len(s.byTexts) > 0 {
		// All keys count for the relevancy, so one scan evaluates them.
		s.byTexts = append(s.byRows, s.byTexts...)
		s.byRows = nil
	}
	s.byTexts.sort()
	return nil
}

// matcher compiles one key.
func (s *search) matcher(key imapwire.SearchKey) (matcher, error) {
	if s.upstream != nil && unchanging(key) {
		return s.delegate(key)
	}
	switch k := key.(type) {
	case imapwire.SearchAnd:
		if len(k) == 1 {
			return s.matcher(k[0])
		}
		list, err := s.matchers(k)
		return matcher{list.cost(), list.all}, err
	case imapwire.SearchOr:
		list, err := s.matchers(k)
		return matcher{list.cost(), list.any}, err
	case imapwire.SearchNot:
		m, err := s.matcher(k.Key)
		return matcher{m.cost, func(c *candidate) (bool, error) {
			ok, err := m.match(c)
			return !ok, err
		}}, err
	}
	e := entryOf(key)
	s.fields |= e.fields
	if e.match == nil {
		var err error
		e.match, err = e.prepare(s, key)
		if err != nil {
			return matcher{}, err
		}
	}
	return matcher{e.cost, e.match}, nil
}

func (s *search) matchers(keys []imapwire.SearchKey) (matchers, error) {
	list := make(matchers, len(keys))
	for i, k := range keys {
		var err error
		list[i], err = s.matcher(k)
		if err != nil {
			return nil, err
		}
	}
	list.sort()
	return list, nil
}
