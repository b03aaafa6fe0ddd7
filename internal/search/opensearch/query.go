package opensearch

import (
	"strings"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/mailbox"
)

// Limits for the query of one SEARCH. Clients may search for hundreds of long texts, and engines
// refuse large queries.
const (
	maxWords = 100 // words of text in a query; further words are left out, so more messages may match
	maxDepth = 10  // nested ANDs and ORs; deeper ones are left out
	maxTerm  = 64  // characters at the beginning of a word that are searched
)

// ofMailbox matches the documents of a mailbox.
func ofMailbox(box mailbox.ID) object { return object{"term": object{"mailbox": box.String()}} }

// withoutText matches the messages whose text the engine lacks: those with document.Any, and all that
// the engine has copied by _reindex or _update_by_query, since the text is not in _source.
func withoutText() object { return not(object{"exists": object{"field": "header"}}) }

func not(condition object) object { return object{"bool": object{"must_not": condition}} }

func all(conditions ...object) object {
	switch len(conditions) {
	case 0:
		return nil
	case 1:
		return conditions[0]
	}
	return object{"bool": object{"filter": conditions}}
}

func anyOf(conditions ...object) object {
	if len(conditions) == 1 {
		return conditions[0]
	}
	return object{"bool": object{"should": conditions, "minimum_should_match": 1}}
}

// A translator turns a search key into a query.
type translator struct{ words int }

// condition returns a query that finds all messages matching key, and possibly others. It is nil if
// the engine cannot exclude any message.
func (t *translator) condition(key imapwire.SearchKey, depth int) object {
	if depth > maxDepth {
		return nil
	}
	var list []object
	switch k := key.(type) {
	case imapwire.SearchAnd:
		for _, part := range k {
			if c := t.condition(part, depth+1); c != nil {
				list = append(list, c)
			}
		}
		return all(list...)
	case imapwire.SearchOr:
		for _, part := range k {
			c := t.condition(part, depth+1)
			if c == nil {
				return nil
			}
			list = append(list, c)
		}
		return anyOf(list...)
	case imapwire.SearchText:
		return t.text(k)
	}
	return nil // NOT, dates and sizes are left to the caller
}

// text returns the condition for a text: each of its words is in one of the fields. A line may end
// between two words.
func (t *translator) text(k imapwire.SearchText) object {
	fields := []string{"header"}
	switch k.In {
	case imapwire.InBody:
		fields = []string{"body"}
	case imapwire.InText:
		fields = []string{"header", "body"}
	}
	words := message.FoldNeedle(k.Text)
	if len(words) == 0 && k.In == imapwire.InHeader && !k.Envelope { // the field must exist
		words = []string{strings.ToLower(k.Field)}
	}
	var list []object
	for _, word := range words {
		if len(word) < 3 {
			continue // nearly all messages have a term of two letters
		}
		t.words++
		if t.words > maxWords {
			break
		}
		in := make([]object, len(fields))
		for i, field := range fields {
			in[i] = contains(field, word)
		}
		list = append(list, anyOf(in...))
	}
	return all(list...)
}

// contains matches the messages with a word in a field. The engine has the text as trigrams. So for
// a word of one or two characters, as in Chinese, the query looks for trigrams that begin with the
// word.
func contains(field, word string) object {
	letters := []rune(word)
	if len(letters) < 3 {
		return object{"prefix": object{field: word}}
	}
	return object{"match_phrase": object{field: string(letters[:min(len(letters), maxTerm)])}}
}
