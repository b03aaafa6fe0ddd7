package sieve

import (
	"cmp"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
)

const (
	octet   = "i;octet"
	numeric = "i;ascii-numeric"
)

func (n *node) comparator() string { return lower(n.text("comparator")) }

// shift changes the case of ASCII letters only, so that all positions stay the same.
func shift(s string, first, last byte) string {
	var b []byte
	for i := range len(s) {
		if first <= s[i] && s[i] <= last {
			if b == nil {
				b = []byte(s)
			}
			b[i] ^= 0x20
		}
	}
	if b == nil {
		return s
	}
	return string(b)
}

func lower(s string) string { return shift(s, 'A', 'Z') }
func upper(s string) string { return shift(s, 'a', 'z') }

var relations = map[string][]int{"lt": {-1}, "le": {-1, 0}, "eq": {0}, "ne": {-1, 1}, "ge": {0, 1}, "gt": {1}}

// compareNumbers implements RFC 4790 §9.1: a text without a leading digit is infinite.
func compareNumbers(a, b string) int {
	digits := func(s string) (string, int) {
		s = s[:len(s)-len(strings.TrimLeft(s, "0123456789"))]
		if s == "" {
			return "", 1 << 30
		}
		s = strings.TrimLeft(s, "0")
		return s, len(s)
	}
	x, m := digits(a)
	y, n := digits(b)
	return cmp.Or(cmp.Compare(m, n), strings.Compare(x, y))
}

// match compares values with the keys of a test.
func (f *frame) match(n *node, values, keys []string) bool {
	kind, fold, compare := n.of("match"), upper, strings.Compare
	switch n.comparator() {
	case numeric:
		compare = compareNumbers
	case octet:
		fold = func(s string) string { return s }
	}
	if kind == "count" {
		values = []string{strconv.Itoa(len(values))}
	}
	for _, value := range values {
		folded := fold(value)
		for _, key := range keys {
			f.spend(n, 1+(len(value)+len(key))/16)
			var found bool
			var groups []int
			switch kind {
			case "contains":
				found = strings.Contains(folded, fold(key))
			case "value", "count":
				found = slices.Contains(relations[lower(n.text(kind))], compare(folded, fold(key)))
			case "matches":
				groups = f.glob(n, folded, fold(key))
			case "regex":
				groups = f.regex(n, value, key)
			default:
				found = compare(folded, fold(key)) == 0
			}
			if groups != nil && n.name != "body" {
				f.groups = nil
				for g := range slices.Chunk(groups, 2) {
					f.groups = append(f.groups, clip(value[max(g[0], 0):max(g[1], 0)]))
				}
			}
			if found || groups != nil {
				return true
			}
		}
	}
	return false
}

// glob returns the positions of the whole value and of each wildcard, or nil. A star takes as little as it
// can (RFC 5229 §3.2), so only the last one ever has to grow.
func (f *frame) glob(n *node, value, key string) []int {
	groups := []int{0, len(value)}
	v, k, afterStar, starGroup := 0, 0, -1, 0
	for v < len(value) || k < len(key) {
		f.spend(n, 1)
		escaped := 0
		if k+1 < len(key) && key[k] == '\\' {
			escaped = 1
		}
		switch {
		case k < len(key) && key[k] == '*':
			k++
			if k == len(key) {
				return append(groups, v, len(value))
			}
			groups = append(groups, v, v)
			afterStar, starGroup = k, len(groups)
		case k < len(key) && v < len(value) && (key[k] == '?' || key[k+escaped] == value[v]):
			if key[k] == '?' {
				groups = append(groups, v, v+1)
			}
			v, k = v+1, k+1+escaped
		case afterStar < 0 || groups[starGroup-1] == len(value):
			return nil
		default:
			groups = groups[:starGroup]
			groups[starGroup-1]++
			v, k = groups[starGroup-1], afterStar
		}
	}
	return groups
}

const maxRegexSize = 20_000

// parseRegex returns an expression in Go's syntax, and an estimate of the size of its program.
func parseRegex(n *node, key string) (expression string, size int) {
	expression = "(?s)" + strings.NewReplacer(`\\`, `\\`, `\<`, `\b`, `\>`, `\b`).Replace(key) // GNU's word boundaries
	if n.comparator() != octet {
		expression = "(?i)" + expression
	}
	tree, err := syntax.Parse(expression, syntax.Perl)
	if err != nil {
		fail(n.line, "%v", err)
	}
	if size = regexSize(tree); size > maxRegexSize {
		fail(n.line, "the regular expression is too large")
	}
	return expression, size
}

func regexSize(tree *syntax.Regexp) int {
	size := 1 + len(tree.Rune)
	for _, sub := range tree.Sub {
		size += regexSize(sub)
	}
	return min(size*max(1, tree.Min, tree.Max), maxRegexSize+1)
}

func (f *frame) regex(n *node, value, key string) []int {
	expression, size := parseRegex(n, key)
	f.spend(n, size*(200+len(value)))
	re := regexp.MustCompile(expression)
	f.spend(n, size*len(value)*(re.NumSubexp()/8)) // each thread copies its groups
	re.Longest()
	return re.FindStringSubmatchIndex(value)
}
