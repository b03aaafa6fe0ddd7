package imapwire

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
)

// A SearchKey is a search condition (RFC 9051 §6.4.4, RFC 3501 §6.4.4). It is a SearchAnd,
// SearchOr, SearchNot, SearchSet, SearchFlag, SearchText, SearchDate, SearchSize, SearchModSeq,
// SearchAge, SearchSaved, SearchSaveDates, SearchObjectID or SearchOther.
//
// It replaces imap.SearchCriteria, which cannot express SMALLER 0, loses the client's order of
// keys, and has no place for later extensions.
//
// Some keys of IMAP are abbreviations, and need no type of their own: UNSEEN is
// SearchNot{SearchFlag(\Seen)}, NEW is \Recent and not \Seen, OLD is not \Recent, and ALL is an
// empty SearchAnd.
type SearchKey interface {
	// write writes the key as a client sends it. If nested is set, the result must be one key.
	write(w KeyWriter, nested bool)
}

// A KeyWriter writes the parts of search keys for a server.
type KeyWriter interface {
	Raw(text string)           // words, numbers, spaces and parentheses
	Atom(word string)          // one word from the client
	Text(text string)          // as a quoted string or a literal
	Keyword(name string)       // the whole key KEYWORD; name may be any text
	Arguments(unknown []Value) // of a SearchOther
}

// NoMessage is a search key that matches nothing. IMAP has no word for it.
const NoMessage = "NOT ALL"

// WriteKeys writes search keys, whose sets must consist of UIDs.
func WriteKeys(w KeyWriter, keys SearchKey) { keys.write(w, false) }

type (
	// SearchAnd matches if all of its keys match. An empty one matches every message.
	SearchAnd []SearchKey
	// SearchOr matches if at least one of its keys matches. It has two keys or more. Nested ORs are
	// merged.
	SearchOr []SearchKey
	// SearchNot matches if Key does not match.
	SearchNot struct{ Key SearchKey }
	// SearchSet matches messages by number: an imap.SeqSet or an imap.UIDSet, which may be
	// imap.SearchRes().
	SearchSet struct{ Set imap.NumSet }
	// SearchFlag matches messages with the flag or keyword.
	SearchFlag imap.Flag
	// SearchText matches messages that contain Text, ignoring letter case. Text is valid UTF-8. An
	// empty Text is contained in every existing field, so HEADER with an empty text matches every
	// message that has the field.
	SearchText struct {
		In    SearchIn
		Field string // name of the header field, for InHeader only
		// Envelope is set for FROM, TO, CC, BCC and SUBJECT, which search the envelope. HEADER
		// searches the text of the field.
		Envelope bool
		Text     string
		// Fuzzy is set for keys after FUZZY (RFC 6203): texts that are only similar match, too.
		Fuzzy bool
	}
	// SearchDate compares a message's date, ignoring the time.
	SearchDate struct {
		Of   DateOf
		When DateWhen
		Date time.Time // midnight UTC
	}
	// SearchSize matches messages that are larger, or smaller, than Size octets.
	SearchSize struct {
		Larger bool
		Size   int64
	}
	// SearchModSeq matches messages with a mod-sequence of at least ModSeq (RFC 7162 §3.1.5). Flag
	// and Type are the metadata entry named by the client, or empty. Servers with one mod-sequence
	// per message ignore them.
	SearchModSeq struct {
		ModSeq uint64
		Flag   imap.Flag
		Type   imap.SearchCriteriaMetadataType
	}
	// SearchAge compares INTERNALDATE with the present time (RFC 5032). OLDER matches messages that
	// are at least Seconds old. YOUNGER matches messages that are at most Seconds old.
	SearchAge struct {
		Older   bool
		Seconds uint32
	}
	// SearchSaved compares the day on which a message was added to the mailbox (RFC 8514 §4.3).
	SearchSaved struct {
		When DateWhen
		Date time.Time // midnight UTC
	}
	// SearchSaveDates matches every message of a mailbox that has save dates, and no message of any
	// other mailbox: SAVEDATESUPPORTED (RFC 8514 §4.3).
	SearchSaveDates struct{}
	// SearchObjectID matches messages with this EMAILID, or with this THREADID (RFC 8474 §6).
	SearchObjectID struct {
		Thread bool
		ID     string
	}
	// SearchOther is a key that this package does not know (see Decoder.PassOn). All such keys are
	// taken to have one argument, unless they stand at the end.
	SearchOther struct {
		Name     string // in upper case
		Argument []Value
	}
)

func (k SearchAnd) write(w KeyWriter, nested bool) {
	switch {
	case len(k) == 0:
		w.Raw("ALL")
		return
	case len(k) == 1:
		k[0].write(w, nested)
		return
	case nested:
		w.Raw("(")
		defer w.Raw(")")
	}
	for i, part := range k {
		if i > 0 {
			w.Raw(" ")
		}
		part.write(w, true)
	}
}

func (k SearchOr) write(w KeyWriter, _ bool) {
	for _, part := range k[:len(k)-1] {
		w.Raw("OR ")
		part.write(w, true)
		w.Raw(" ")
	}
	k[len(k)-1].write(w, true)
}

func (k SearchNot) write(w KeyWriter, _ bool) {
	w.Raw("NOT ")
	k.Key.write(w, true)
}

func (k SearchSet) write(w KeyWriter, _ bool) {
	if set, _ := k.Set.(imap.UIDSet); len(set) > 0 {
		w.Raw("UID " + set.String())
	} else {
		w.Raw(NoMessage)
	}
}

func (k SearchFlag) write(w KeyWriter, _ bool) {
	name, isSystem := strings.CutPrefix(string(k), `\`)
	if !isSystem {
		w.Keyword(name)
		return
	}
	key := strings.ToUpper(name)
	if _, known := bareKeys[key].(SearchFlag); known {
		w.Raw(key)
	} else {
		w.Raw(NoMessage)
	}
}

func (k SearchText) write(w KeyWriter, _ bool) {
	if k.Fuzzy {
		w.Raw("FUZZY ")
	}
	switch {
	case k.In == InHeader && k.Envelope:
		w.Atom(k.Field)
		w.Raw(" ")
	case k.In == InHeader:
		w.Raw("HEADER ")
		w.Text(k.Field)
		w.Raw(" ")
	case k.In == InBody:
		w.Raw("BODY ")
	case k.In == InText:
		w.Raw("TEXT ")
	}
	w.Text(k.Text)
}

func (k SearchDate) write(w KeyWriter, _ bool) {
	if k.Of == DateSent {
		w.Raw("SENT")
	}
	w.Raw(k.When.String() + k.Date.Format(" 2-Jan-2006"))
}

func (k SearchSize) write(w KeyWriter, _ bool) {
	w.Raw(either(k.Larger, "LARGER ", "SMALLER ") + strconv.FormatInt(max(k.Size, 0), 10))
}

func (k SearchModSeq) write(w KeyWriter, _ bool) { w.Raw("MODSEQ " + strconv.FormatUint(k.ModSeq, 10)) }

func (k SearchAge) write(w KeyWriter, _ bool) {
	w.Raw(either(k.Older, "OLDER ", "YOUNGER ") + strconv.FormatUint(uint64(k.Seconds), 10))
}

func (k SearchSaved) write(w KeyWriter, _ bool) {
	w.Raw("SAVED" + k.When.String() + k.Date.Format(" 2-Jan-2006"))
}

func (SearchSaveDates) write(w KeyWriter, _ bool) { w.Raw("SAVEDATESUPPORTED") }

func (k SearchObjectID) write(w KeyWriter, _ bool) {
	w.Raw(either(k.Thread, "THREADID ", "EMAILID "))
	w.Atom(k.ID)
}

func (k SearchOther) write(w KeyWriter, _ bool) {
	w.Atom(k.Name)
	if len(k.Argument) > 0 {
		w.Raw(" ")
	}
	w.Arguments(k.Argument)
}

func either(first bool, a, b string) string {
	if first {
		return a
	}
	return b
}

// EveryKey reports whether the function is accepts all keys of which key consists, apart from
// SearchAnd, SearchOr and SearchNot. For ALL it returns true.
func EveryKey(key SearchKey, is func(SearchKey) bool) bool {
	not := func(k SearchKey) bool { return !EveryKey(k, is) }
	switch k := key.(type) {
	case SearchAnd:
		return !slices.ContainsFunc(k, not)
	case SearchOr:
		return !slices.ContainsFunc(k, not)
	case SearchNot:
		return EveryKey(k.Key, is)
	}
	return is(key)
}

// SearchIn is the part of a message in which a text is searched.
type SearchIn uint8

const (
	InHeader SearchIn = iota // in one header field: HEADER, FROM, SUBJECT ...
	InBody                   // in the text of the body: BODY
	InText                   // in header or body: TEXT
)

// DateOf selects a date of a message.
type DateOf uint8

const (
	DateInternal DateOf = iota // INTERNALDATE: BEFORE, ON, SINCE
	DateSent                   // the Date field: SENTBEFORE, SENTON, SENTSINCE
)

// DateWhen is the comparison of two dates.
type DateWhen uint8

const (
	Before DateWhen = iota // earlier than the date
	On                     // on the date
	Since                  // on the date or later
)

// String returns the name of the search key: BEFORE, ON or SINCE.
func (w DateWhen) String() string { return [...]string{Before: "BEFORE", On: "ON", Since: "SINCE"}[w] }
