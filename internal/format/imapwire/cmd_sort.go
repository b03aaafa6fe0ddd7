package imapwire

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"
)

// A Sort has the arguments of SORT or UID SORT (RFC 5256 §3, RFC 5267 §3).
type Sort struct {
	Search
	// Criteria has at least one criterion. Later criteria order the messages that are equal by all
	// earlier ones.
	Criteria []SortCriterion
}

// A SortCriterion is one criterion of a SORT.
type SortCriterion struct {
	Key     SortKey
	Reverse bool
}

// A SortKey is a value of a message by which SORT can order messages.
type SortKey string

// The sort keys (RFC 5256 §3, RFC 5957 §4, RFC 6203 §6).
const (
	SortArrival     SortKey = "ARRIVAL"
	SortCc          SortKey = "CC"
	SortDate        SortKey = "DATE"
	SortDisplayFrom SortKey = "DISPLAYFROM"
	SortDisplayTo   SortKey = "DISPLAYTO"
	SortFrom        SortKey = "FROM"
	SortRelevancy   SortKey = "RELEVANCY" // only with a FUZZY search key
	SortSize        SortKey = "SIZE"
	SortSubject     SortKey = "SUBJECT"
	SortTo          SortKey = "TO"
)

// Sort reads the arguments of SORT or UID SORT.
func (d *Decoder) Sort() (Sort, error) {
	var s Sort
	d.sp()
	d.searchOptions(&s.Search)
	d.list(false, func() { d.sortCriterion(&s) })
	d.searchKeys(&s.Search, true)
	if !s.Fuzzy && slices.ContainsFunc(s.Criteria, func(c SortCriterion) bool { return c.Key == SortRelevancy }) {
		d.syntax("RELEVANCY needs a FUZZY search key")
	}
	return s, d.End()
}

// sortCriterion reads ["REVERSE" SP] sort-key. It drops a key that was given before, because such a
// criterion has no effect.
func (d *Decoder) sortCriterion(s *Sort) {
	name := d.sortKey()
	c := SortCriterion{Reverse: name == "REVERSE"}
	if c.Reverse {
		d.sp()
		name = d.sortKey()
	}
	c.Key = SortKey(name)
	switch c.Key {
	case SortArrival, SortCc, SortDate, SortDisplayFrom, SortDisplayTo, SortFrom, SortRelevancy, SortSize, SortSubject, SortTo:
	default:
		d.syntax("unknown SORT criterion")
	}
	if !slices.ContainsFunc(s.Criteria, func(earlier SortCriterion) bool { return earlier.Key == c.Key }) {
		s.Criteria = append(s.Criteria, c)
	}
}

// sortKey reads a sort key or REVERSE, in upper case. Old versions of go-imap quote them.
func (d *Decoder) sortKey() string {
	if d.peek() == '"' {
		return strings.ToUpper(d.astring())
	}
	return d.keyword()
}

// A Thread has the arguments of THREAD or UID THREAD (RFC 5256 §3).
type Thread struct {
	Search
	Algorithm imap.ThreadAlgorithm
}

// ThreadRefs is the algorithm of the capability THREAD=REFS (draft-ietf-morg-inthread).
const ThreadRefs imap.ThreadAlgorithm = "REFS"

// Thread reads the arguments of THREAD or UID THREAD.
func (d *Decoder) Thread() (Thread, error) {
	d.sp()
	t := Thread{Algorithm: imap.ThreadAlgorithm(d.sortKey())}
	switch t.Algorithm {
	case imap.ThreadOrderedSubject, imap.ThreadReferences, ThreadRefs:
	default:
		d.syntax("unknown THREAD algorithm")
	}
	d.searchKeys(&t.Search, true)
	return t, d.End()
}
