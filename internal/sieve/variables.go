package sieve

import (
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	maxVariables = 255  // in one script
	maxValue     = 4096 // characters of a variable; the rest is dropped (RFC 5229 §6)
)

type variableKind uint8

const (
	noVariable variableKind = iota
	localVariable
	globalVariable // RFC 6609 §3.4
	matchVariable  // RFC 5229 §3.2
	flagsVariable  // the internal variable of RFC 5232 §3
)

// A variable is the place of a value.
type variable struct {
	kind  variableKind
	index int    // of a local or match variable
	name  string // of a global variable, in lower case
}

// A match has the values of the match variables.
type match struct {
	text      string
	positions []int // start and end of each variable in text; -1 if it has no value
}

// reference returns the variable that a string refers to.
func (c *compiler) reference(name string) variable {
	if !isDigit(name[0]) {
		return c.variable(name)
	}
	index, err := strconv.ParseInt(name, 10, 16)
	if err != nil {
		c.fail("there is no match variable %.40s", name)
	}
	c.script.captures = true
	return variable{kind: matchVariable, index: int(index)}
}

// variable returns the variable with a name, which can be set.
func (c *compiler) variable(name string) variable {
	name = lower(name)
	namespace, global, hasNamespace := strings.Cut(name, ".")
	switch {
	case hasNamespace && namespace == "global" && isIdentifier(global):
		c.need("include", "the namespace global")
		return variable{kind: globalVariable, name: global}
	case hasNamespace && namespace != "global":
		c.failUnavailable("the namespace %.40q is unknown", namespace)
	case !isIdentifier(name):
		c.fail("%.80q is not a valid name for a variable", name)
	}
	v, known := c.variables[name]
	if known {
		return v
	}
	v = variable{kind: localVariable, index: c.script.variables}
	c.script.variables++
	c.declare(name, v)
	return v
}

func (c *compiler) declare(name string, v variable) {
	c.variables[name] = v
	if len(c.variables) > maxVariables {
		c.fail("the script has more than %d variables", maxVariables)
	}
}

// variable takes the name of a variable.
func (a *arguments) variable() variable {
	return a.c.variable(a.c.literal(a.positional(stringArgument, "variable").text()))
}

func (r *run) get(v variable) string {
	switch v.kind {
	case localVariable:
		return r.frame.variables[v.index]
	case globalVariable:
		return r.globals[v.name]
	case flagsVariable:
		return r.flags
	case matchVariable:
		m := r.frame.match
		if 2*v.index < len(m.positions) && m.positions[2*v.index] >= 0 {
			return truncate(m.text[m.positions[2*v.index]:m.positions[2*v.index+1]], maxValue)
		}
	}
	return ""
}

func (r *run) set(v variable, value string) {
	r.spend(len(value) / decodeBytes)
	value = truncate(value, maxValue)
	switch v.kind {
	case localVariable:
		r.frame.variables[v.index] = value
	case flagsVariable:
		r.flags = value
	case globalVariable:
		if r.globals == nil {
			r.globals = map[string]string{}
		}
		r.globals[v.name] = value
	}
}

// truncate returns the first characters of s.
func truncate(s string, characters int) string {
	if len(s) <= characters {
		return s
	}
	for position := range s {
		if characters == 0 {
			return s[:position]
		}
		characters--
	}
	return s
}

// set compiles the command of RFC 5229 §4.
func (c *compiler) set(a *arguments) command {
	modifiers := a.modifiers()
	target := a.variable()
	value := a.string("value")
	return func(r *run) {
		r.set(target, r.modify(r.expand(value), modifiers))
	}
}

// A modifier changes a value before it is stored (RFC 5229 §4.1).
type modifier func(string) string

var wildcardQuoter = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`)

var modifierDefinitions = map[string]modifier{
	"lower":         lower,
	"upper":         upper,
	"lowerfirst":    func(s string) string { return changeFirst(s, lower) },
	"upperfirst":    func(s string) string { return changeFirst(s, upper) },
	"quotewildcard": wildcardQuoter.Replace,
	"quoteregex":    regexp.QuoteMeta,
	"encodeurl":     func(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") },
	"length":        func(s string) string { return strconv.Itoa(utf8.RuneCountInString(s)) },
}

// modifierPrecedence has the modifiers in the order of their use. Those in one row exclude each
// other.
var modifierPrecedence = [][]string{
	{"lower", "upper"},
	{"lowerfirst", "upperfirst"},
	{"quotewildcard", "quoteregex"},
	{"encodeurl"},
	{"length"},
}

func changeFirst(s string, change modifier) string {
	if s == "" {
		return ""
	}
	return change(s[:1]) + s[1:]
}

func (a *arguments) modifiers() []modifier {
	var list []modifier
	for _, names := range modifierPrecedence {
		name := a.oneOf(names...).tag
		if name != "" {
			list = append(list, modifierDefinitions[name])
		}
	}
	return list
}

func (r *run) modify(value string, modifiers []modifier) string {
	const growth = 3 // of a byte by :encodeurl
	for _, change := range modifiers {
		if !r.allocate(growth * len(value)) {
			return ""
		}
		value = change(value)
	}
	return value
}

// stringTest compiles the test of RFC 5229 §5.
func (c *compiler) stringTest(a *arguments) test {
	m := a.matcher()
	sources := a.list("source")
	a.keys(m)
	return func(r *run) bool {
		var values []value
		for _, source := range r.expandAll(sources) {
			if source != "" || m.kind != matchCount {
				values = append(values, r.newValue(source))
			}
		}
		return m.test(r, values)
	}
}
