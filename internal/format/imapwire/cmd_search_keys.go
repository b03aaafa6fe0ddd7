package imapwire

import (
	"strings"
	"time"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
)

// maxSearchDepth limits the nesting of parentheses and NOTs. checkArguments and the length of the
// command limit the number of keys.
const maxSearchDepth = 1000

// searchReader reads the keys of one SEARCH.
type searchReader struct {
	*Decoder
	s       *Search
	charset encoding.Encoding // charset of all texts; nil: UTF-8
	fuzzy   bool              // reading the argument of FUZZY

	shortKeys map[string]SearchKey // by their text; see key
}

// searchKeys reads the search keys up to the end of the command. If afterCharset is set, it first
// reads a charset with the spaces around it.
func (d *Decoder) searchKeys(s *Search, afterCharset bool) {
	r := searchReader{Decoder: d, s: s}
	if afterCharset {
		r.readCharset()
	}
	r.items(func() { s.Key = append(s.Key, r.key(0)) })
	if s.Relevancy && !s.Fuzzy {
		r.syntax("RELEVANCY needs a FUZZY search key")
	}
}

// key reads one search key. After an error the result may be nil. A command has room for 100,000 of the
// shortest keys, such as "1" and "(1)", so equal ones share their memory.
func (r *searchReader) key(depth int) SearchKey {
	const fewArguments, shortKey = 1000, 4
	start, used := r.pos, r.used
	key := r.newKey(depth)
	isInOneLine := r.used == used && r.pos > start && r.err == nil
	if r.arguments <= fewArguments || !isInOneLine || r.pos-start > shortKey || r.fuzzy {
		return key
	}
	text := r.seg[start:r.pos]
	if earlier, ok := r.shortKeys[string(text)]; ok {
		return earlier
	}
	if r.shortKeys == nil {
		r.shortKeys = make(map[string]SearchKey)
	}
	r.shortKeys[string(text)] = key
	return key
}

// newKey is key, but shares no memory at the outermost level.
func (r *searchReader) newKey(depth int) SearchKey {
	if depth > maxSearchDepth {
		r.syntax("search keys are nested too deeply")
	}
	switch c := r.peek(); {
	case c == '(':
		var and SearchAnd
		r.list(false, func() { and = append(and, r.key(depth+1)) })
		return and
	case c == '*' || c == '$' || isDigit(c):
		return SearchSet{Set: r.numSet(false)}
	}
	name := upper(r.take(isAtomChar))
	if name == "" {
		r.syntax("expected a search key")
		return nil
	}
	if key := bareKeys[name]; key != nil {
		return key
	}
	if c := r.peek(); r.PassOn && (c == 0 || c == ')') {
		return SearchOther{Name: name}
	}
	if !r.more() {
		// An unknown key at the end of the command also leads to this error, so the text names both
		// causes.
		r.syntax("unknown search key or missing argument: " + shortened(name))
		return nil
	}
	switch name {
	case "NOT":
		return SearchNot{Key: r.key(depth + 1)}
	case "OR":
		return r.or(depth)
	case "FUZZY": // RFC 6203 §3; keys without text match exactly (§5)
		outer := r.fuzzy
		r.fuzzy, r.s.Fuzzy = true, true
		key := r.key(depth + 1)
		r.fuzzy = outer
		return key
	case "UID":
		return SearchSet{Set: unquoted(r, func() imap.NumSet { return r.numSet(true) })}
	case "KEYWORD":
		return SearchFlag(systemFlag(r.astring()))
	case "UNKEYWORD":
		return SearchNot{SearchFlag(systemFlag(r.astring()))}
	case "LARGER", "SMALLER":
		return SearchSize{Larger: name == "LARGER", Size: unquoted(r, r.number64)}
	case "MODSEQ":
		return r.modSeqKey()
	case "OLDER", "YOUNGER": // RFC 5032 §3
		return SearchAge{Older: name == "OLDER", Seconds: unquoted(r, r.number)}
	case "EMAILID", "THREADID": // RFC 8474 §6
		return SearchObjectID{Thread: name == "THREADID", ID: r.objectID()}
	}
	if key := dateKeys[name]; key != nil {
		return key(r.date())
	}
	return r.textKey(name)
}

// bareKeys are the search keys without arguments.
var bareKeys = map[string]SearchKey{
	"ALL": SearchAnd{}, "SAVEDATESUPPORTED": SearchSaveDates{},
	"ANSWERED": SearchFlag(imap.FlagAnswered), "UNANSWERED": SearchNot{SearchFlag(imap.FlagAnswered)},
	"DELETED": SearchFlag(imap.FlagDeleted), "UNDELETED": SearchNot{SearchFlag(imap.FlagDeleted)},
	"DRAFT": SearchFlag(imap.FlagDraft), "UNDRAFT": SearchNot{SearchFlag(imap.FlagDraft)},
	"FLAGGED": SearchFlag(imap.FlagFlagged), "UNFLAGGED": SearchNot{SearchFlag(imap.FlagFlagged)},
	"SEEN": SearchFlag(imap.FlagSeen), "UNSEEN": SearchNot{SearchFlag(imap.FlagSeen)},
	// Only in RFC 3501:
	"RECENT": SearchFlag(FlagRecent), "OLD": SearchNot{SearchFlag(FlagRecent)},
	"NEW": SearchAnd{SearchFlag(FlagRecent), SearchNot{SearchFlag(imap.FlagSeen)}},
}

// dateKeys are the search keys whose argument is a date. RFC 8514 §4.3 has the ones for the save date.
var dateKeys = map[string]func(date time.Time) SearchKey{
	"BEFORE":      func(d time.Time) SearchKey { return SearchDate{DateInternal, Before, d} },
	"ON":          func(d time.Time) SearchKey { return SearchDate{DateInternal, On, d} },
	"SINCE":       func(d time.Time) SearchKey { return SearchDate{DateInternal, Since, d} },
	"SENTBEFORE":  func(d time.Time) SearchKey { return SearchDate{DateSent, Before, d} },
	"SENTON":      func(d time.Time) SearchKey { return SearchDate{DateSent, On, d} },
	"SENTSINCE":   func(d time.Time) SearchKey { return SearchDate{DateSent, Since, d} },
	"SAVEDBEFORE": func(d time.Time) SearchKey { return SearchSaved{Before, d} },
	"SAVEDON":     func(d time.Time) SearchKey { return SearchSaved{On, d} },
	"SAVEDSINCE":  func(d time.Time) SearchKey { return SearchSaved{Since, d} },
}

// or reads the two keys of OR. Clients write "any of n keys" as n-1 nested ORs; these become one
// SearchOr.
func (r *searchReader) or(depth int) SearchKey {
	var or SearchOr
	for missing := 2; ; r.sp() {
		if r.word("OR") {
			missing++ // a nested OR: two keys replace one
			continue
		}
		or = append(or, r.key(depth+1))
		missing--
		if missing == 0 || r.err != nil {
			return or
		}
	}
}

// unquoted reads an item for which the grammar allows no quotes. It accepts quotes around the item
// all the same.
func unquoted[T any](r *searchReader, item func() T) T {
	quoted := r.accept('"')
	value := item()
	if quoted {
		r.expect('"')
	}
	return value
}

// textKey reads the argument of a key that searches text.
func (r *searchReader) textKey(name string) SearchKey {
	key := SearchText{In: InHeader, Fuzzy: r.fuzzy}
	switch name {
	case "BCC", "CC", "FROM", "SUBJECT", "TO":
		key.Field, key.Envelope = name, true
	case "BODY":
		key.In = InBody
	case "TEXT":
		key.In = InText
	case "HEADER":
		key.Field = r.text()
		r.sp()
	default:
		if r.PassOn {
			return SearchOther{Name: name, Argument: r.argument()}
		}
		r.syntax("unknown search key: " + shortened(name))
	}
	key.Text = r.text()
	return key
}

// argument reads the argument of an unknown key: a string, a word, or a list in parentheses. Such
// a key is taken to have exactly one argument, or none at the end of the command or of a list.
func (r *searchReader) argument() (list []Value) {
	for depth := 0; ; {
		v := Value{Form: Quoted}
		if c := r.peek(); c == '"' || c == '{' {
			v.Text = r.text()
		} else {
			v = r.value()
		}
		switch v {
		case Value{Form: Punctuation}:
			r.syntax("missing argument or closing parenthesis after a search key")
			return nil
		case Value{Punctuation, "("}:
			depth++
		case Value{Punctuation, ")"}:
			depth--
		}
		list = append(list, v)
		r.countArgument()
		if depth <= 0 || len(list) == maxValues {
			return list
		}
	}
}

// shortened returns the beginning of a name for an error message.
func shortened(name string) string {
	const enough = 30
	if len(name) > enough {
		return name[:enough] + "..."
	}
	return name
}

// modSeqKey reads [entry SP type SP] modseq (RFC 7162 §3.1.5).
func (r *searchReader) modSeqKey() SearchKey {
	r.s.ModSeq = true
	var key SearchModSeq
	if r.peek() == '"' {
		flag, ok := strings.CutPrefix(r.quoted(), "/flags/")
		if !ok || flag == "" {
			r.syntax("unknown MODSEQ entry")
		}
		key.Flag = imap.Flag(flag)
		r.sp()
		switch {
		case r.word("priv"):
			key.Type = imap.SearchCriteriaMetadataPrivate
		case r.word("shared"):
			key.Type = imap.SearchCriteriaMetadataShared
		case r.word("all"):
			key.Type = imap.SearchCriteriaMetadataAll
		default:
			r.syntax("unknown MODSEQ entry type")
		}
		r.sp()
	}
	key.ModSeq = r.modSeq(true)
	return key
}

// readCharset reads SP charset SP.
func (r *searchReader) readCharset() {
	r.sp()
	name := r.astring()
	switch strings.ToUpper(name) {
	case "UTF-8", "UTF8", "US-ASCII", "ASCII":
	default:
		// Package encoding returns Replacement for charsets that are unsafe to decode.
		var err error
		r.charset, err = htmlindex.Get(name)
		if err != nil || r.charset == encoding.Replacement {
			r.fail(&BadCharsetError{})
		}
	}
	r.sp()
}

// text reads a search text and returns it in UTF-8.
func (r *searchReader) text() string {
	s := r.astring()
	if !r.countText(s) {
		return ""
	}
	var err error
	if r.charset != nil {
		s, err = r.charset.NewDecoder().String(s)
	}
	if err != nil || !utf8.ValidString(s) {
		r.fail(&BadCharsetError{})
	}
	return s
}
