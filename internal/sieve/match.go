package sieve

import (
	"cmp"
	"strconv"
	"strings"
)

// A comparator defines the equality and order of strings (RFC 4790 §9).
type comparator uint8

const (
	asciiCasemap comparator = iota
	octet
	asciiNumeric
)

var comparators = map[string]comparator{
	"i;ascii-casemap": asciiCasemap,
	"i;octet":         octet,
	"i;ascii-numeric": asciiNumeric,
}

// A matchType says how a value is compared with a key (RFC 5228 §2.7.1, RFC 5231 §4).
type matchType uint8

const (
	matchValue matchType = iota // also :is, which is the relation "eq"
	matchCount
	matchContains
	matchGlob
	matchRegex
)

var matchTypes = map[string]matchType{
	"": matchValue, "is": matchValue, "value": matchValue, "count": matchCount,
	"contains": matchContains, "matches": matchGlob, "regex": matchRegex,
}

// A relation has the results of a comparison that satisfy it.
type relation struct {
	less, equal, greater bool
}

var relations = map[string]relation{
	"lt": {less: true},
	"le": {less: true, equal: true},
	"eq": {equal: true},
	"ne": {less: true, greater: true},
	"ge": {equal: true, greater: true},
	"gt": {greater: true},
}

func (rel relation) holds(order int) bool {
	return order < 0 && rel.less || order == 0 && rel.equal || order > 0 && rel.greater
}

// A value is a text that a test compares with its keys.
type value struct {
	text   string
	folded string // text in upper case, for i;ascii-casemap
}

// valueMemory is the size of a value without its texts.
const valueMemory = 32

func (r *run) newValue(text string) value {
	if !r.allocate(valueMemory + len(text)) {
		return value{}
	}
	return value{text: text, folded: upper(text)}
}

// A pattern is a key, prepared for its match type and comparator.
type pattern struct {
	text  string
	glob  glob
	regex *regex
}

func (p pattern) memory() int {
	size := len(p.text) + len(p.glob)*pieceMemory
	if p.regex != nil {
		size += p.regex.size * instructionMemory
	}
	return size
}

// A matcher is the comparator, the match type and the keys of a test.
type matcher struct {
	kind       matchType
	comparator comparator
	relation   relation
	splitsKeys bool // each key is a list of words (RFC 5232 §4)
	noCaptures bool // the test leaves the match variables alone (RFC 5173 §6)

	patterns []pattern  // if all keys are constant
	keys     []template // otherwise
}

// matcher takes the comparator and the match type.
func (a *arguments) matcher() *matcher {
	c := a.c
	m := &matcher{relation: relations["eq"]}
	c.script.memory += nodeMemory
	tag := a.oneOf("is", "contains", "matches", "regex", "value", "count")
	m.kind = matchTypes[tag.tag]
	if tag.tag == "value" || tag.tag == "count" {
		m.relation = relations[lower(tag.text())]
		if m.relation == (relation{}) {
			c.fail("the relation %.40q is none of lt, le, eq, ne, ge and gt", tag.text())
		}
	}

	chosen := a.oneOf("comparator")
	if chosen.tag == "" {
		return m
	}
	name := lower(chosen.text())
	comparator, known := comparators[name]
	if !known {
		c.failUnavailable("the comparator %.40q is not supported", name)
	}
	c.need("comparator-"+name, "the comparator")
	if comparator == asciiNumeric && m.kind != matchValue && m.kind != matchCount {
		c.fail("the comparator %s cannot be used with :%s", name, tag.tag)
	}
	m.comparator = comparator
	return m
}

// keys takes the keys of a matcher, and prepares the constant ones.
func (a *arguments) keys(m *matcher) {
	c := a.c
	keys := a.list("keys")
	for _, key := range keys {
		if !key.isConstant() {
			m.keys = keys
			continue
		}
		for _, text := range m.split(key.written) {
			if c.err != nil {
				return
			}
			p, err := m.prepare(text)
			c.check(err)
			c.countRegex(p.regex)
			c.script.memory += p.memory()
			m.patterns = append(m.patterns, p)
		}
	}
	if m.keys != nil {
		m.patterns = nil
	}
}

func (m *matcher) split(key string) []string {
	if m.splitsKeys {
		return strings.Fields(key)
	}
	return []string{key}
}

func (m *matcher) prepare(key string) (pattern, error) {
	if m.kind == matchRegex {
		compiled, err := compileRegex(key, m.comparator == asciiCasemap)
		return pattern{regex: compiled}, err
	}
	if m.comparator == asciiCasemap {
		key = upper(key)
	}
	if m.kind == matchGlob {
		return pattern{text: key, glob: compileGlob(key)}, nil
	}
	return pattern{text: key}, nil
}

// expandKeys returns the patterns of keys that have variables.
func (m *matcher) expandKeys(r *run) []pattern {
	var patterns []pattern
	for _, key := range m.keys {
		for _, text := range m.split(r.expand(key)) {
			// At worst, each byte is a wildcard or an instruction.
			if m.kind == matchGlob || m.kind == matchRegex {
				r.allocate(len(text) * pieceMemory)
			}
			if r.err != nil {
				return nil
			}
			p, err := m.prepare(text)
			if err != nil {
				r.fail("%v", err)
			}
			r.allocate(stringMemory + p.memory())
			patterns = append(patterns, p)
		}
	}
	return patterns
}

// test reports whether any value matches any key.
func (m *matcher) test(r *run, values []value) bool {
	if m.kind == matchCount {
		count := strconv.Itoa(len(values))
		values = []value{{text: count, folded: count}}
	}
	patterns := m.patterns
	if m.keys != nil {
		patterns = m.expandKeys(r)
	}
	for _, v := range values {
		for i := range patterns {
			if !r.spend(1) {
				return false
			}
			if m.matches(r, v, &patterns[i]) {
				return true
			}
		}
	}
	return false
}

// testOne is test for a single text.
func (m *matcher) testOne(r *run, text string) bool {
	return m.test(r, []value{r.newValue(text)})
}

func (m *matcher) matches(r *run, v value, p *pattern) bool {
	text := v.text
	if m.comparator == asciiCasemap {
		text = v.folded
	}
	switch m.kind {
	case matchContains:
		return r.index(text, p.text) >= 0
	case matchGlob, matchRegex:
		return m.matchesWildcards(r, v, text, p)
	}
	if m.comparator == asciiNumeric {
		r.spend((len(text) + len(p.text)) / decodeBytes)
		return m.relation.holds(compareNumbers(text, p.text))
	}
	r.spend(min(len(text), len(p.text)) / scanBytes)
	return m.relation.holds(strings.Compare(text, p.text))
}

// matchesWildcards matches text, which is v as the comparator sees it, and sets the match
// variables. A failed match leaves them alone (RFC 5229 §3.2).
func (m *matcher) matchesWildcards(r *run, v value, text string, p *pattern) bool {
	capture := r.frame.script.captures && !m.noCaptures
	var positions []int
	var found bool
	if m.kind == matchGlob {
		positions, found = p.glob.match(r, text, capture)
	} else {
		positions, found = p.regex.match(r, text, capture)
	}
	if found && capture {
		r.frame.match = match{text: v.text, positions: positions}
	}
	return found
}

// index is strings.Index within the budget.
func (r *run) index(text, key string) int {
	position := strings.Index(text, key)
	searched := len(text)
	if position >= 0 {
		searched = position + len(key)
	}
	// A long key can be compared at many positions where its hash collides.
	const longKey = 1024
	r.spend64(int64(searched/scanBytes) * int64(1+len(key)/longKey))
	return position
}

// compareNumbers implements RFC 4790 §9.1: a text that begins with no digit is infinite.
func compareNumbers(a, b string) int {
	a = a[:digitsLength(a)]
	b = b[:digitsLength(b)]
	if a == "" || b == "" {
		return cmp.Compare(len(b), len(a))
	}
	a = strings.TrimLeft(a, "0")
	b = strings.TrimLeft(b, "0")
	return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b))
}
