package sieve

import (
	"net/mail"
	"regexp"
	"slices"
	"strings"
)

// Extensions are those that scripts may require.
var Extensions = strings.Fields(`body comparator-i;ascii-casemap comparator-i;ascii-numeric comparator-i;octet copy date
	duplicate encoded-character envelope ereject fileinto imap4flags include index mailbox regex reject relational
	special-use subaddress vacation vacation-seconds variables`)

// A signature describes a command or a test. args has a letter for each positional argument: s, l or n; the
// first one is optional if it is a capital. tests is 1 for one test, and 2 for a list.
type signature struct {
	extension, tags, args string
	tests                 int
	block                 bool
}

const (
	matching = "comparator is contains matches regex value count "
	parts    = "all localpart domain user detail "
)

var commands = map[string]signature{
	"require": {args: "l"}, "stop": {}, "discard": {}, "keep": {tags: "flags"},
	"if": {tests: 1, block: true}, "elsif": {tests: 1, block: true}, "else": {block: true},
	"fileinto":   {extension: "fileinto", tags: "flags copy create specialuse", args: "s"},
	"redirect":   {tags: "copy", args: "s"},
	"reject":     {extension: "reject", args: "s"},
	"ereject":    {extension: "ereject", args: "s"},
	"vacation":   {extension: "vacation", tags: "days seconds subject from addresses mime handle", args: "s"},
	"set":        {extension: "variables", tags: "lower upper lowerfirst upperfirst quotewildcard length", args: "ss"},
	"setflag":    {extension: "imap4flags", args: "Sl"},
	"addflag":    {extension: "imap4flags", args: "Sl"},
	"removeflag": {extension: "imap4flags", args: "Sl"},
	"include":    {extension: "include", tags: "personal global once optional", args: "s"},
	"return":     {extension: "include"},
	"global":     {extension: "include", args: "l"},
}

var tests = map[string]signature{
	"true": {}, "false": {}, "not": {tests: 1}, "allof": {tests: 2}, "anyof": {tests: 2},
	"exists": {args: "l"}, "size": {tags: "over under", args: "n"},
	"header":        {tags: matching + "index last", args: "ll"},
	"address":       {tags: matching + parts + "index last", args: "ll"},
	"envelope":      {extension: "envelope", tags: matching + parts, args: "ll"},
	"body":          {extension: "body", tags: matching + "raw text content", args: "l"},
	"string":        {extension: "variables", tags: matching, args: "ll"},
	"hasflag":       {extension: "imap4flags", tags: matching, args: "Ll"},
	"date":          {extension: "date", tags: matching + "index last zone originalzone", args: "ssl"},
	"currentdate":   {extension: "date", tags: matching + "zone", args: "sl"},
	"mailboxexists": {extension: "mailbox", args: "l"},
	"duplicate":     {extension: "duplicate", tags: "handle header uniqueid seconds last", args: ""},
}

// A tag may need an extension and a value. Tags of one group exclude each other.
type tag struct {
	group, extension string
	value            byte
}

var tags = map[string]tag{
	"is": {group: "match"}, "contains": {group: "match"}, "matches": {group: "match"}, "regex": {"match", "regex", 0},
	"value": {"match", "relational", 's'}, "count": {"match", "relational", 's'}, "comparator": {value: 's'},
	"all": {group: "part"}, "localpart": {group: "part"}, "domain": {group: "part"},
	"user": {"part", "subaddress", 0}, "detail": {"part", "subaddress", 0},
	"over": {group: "size"}, "under": {group: "size"}, "index": {"", "index", 'n'},
	"raw": {group: "body"}, "text": {group: "body"}, "content": {"body", "", 'l'},
	"zone": {"zone", "", 's'}, "originalzone": {group: "zone"},
	"flags": {"", "imap4flags", 'l'}, "copy": {"", "copy", 0}, "create": {"", "mailbox", 0}, "specialuse": {"", "special-use", 's'},
	"days": {"period", "", 'n'}, "seconds": {"period", "", 'n'}, "subject": {value: 's'}, "from": {value: 's'},
	"addresses": {value: 'l'}, "handle": {value: 's'}, "header": {"id", "", 's'}, "uniqueid": {"id", "", 's'},
	"lower": {group: "case"}, "upper": {group: "case"}, "lowerfirst": {group: "first"}, "upperfirst": {group: "first"},
	"personal": {group: "place"}, "global": {group: "place"},
}

// A Script is a checked script. Goroutines may share it.
type Script struct {
	commands []*node
	required map[string]bool
}

// Compile parses and checks a script. Its error is an *Error.
func Compile(text string) (s *Script, err error) {
	defer catch(&err)
	p := parser{rest: text, line: 1}
	list := p.commands()
	if p.peek(); p.rest != "" {
		fail(p.line, "a command is missing")
	}
	script := &Script{required: map[string]bool{"": true, "comparator-i;octet": true, "comparator-i;ascii-casemap": true}}
	for ; len(list) > 0 && list[0].name == "require"; list = list[1:] {
		script.check(list[0], commands)
		for _, name := range list[0].args[0].strings {
			if !slices.Contains(Extensions, name) {
				fail(list[0].line, "the extension %q is not supported", name)
			}
			script.required[name] = true
		}
	}
	script.required["vacation"] = script.required["vacation"] || script.required["vacation-seconds"]
	script.checkBlock(list)
	script.commands = list
	return script, nil
}

func (s *Script) checkBlock(list []*node) {
	previous := ""
	for _, n := range list {
		if n.name == "require" || (n.name == "elsif" || n.name == "else") && previous != "if" && previous != "elsif" {
			fail(n.line, "%s is not allowed here", n.name)
		}
		s.check(n, commands)
		previous = n.name
	}
}

func (s *Script) need(n *node, extension string) {
	if !s.required[extension] {
		fail(n.line, "require %q is missing", extension)
	}
}

func fits(a arg, kind byte) bool { return a.kind == kind || a.kind == 's' && kind == 'l' }

// check compares a node with its signature, and moves its tags from args to tags.
func (s *Script) check(n *node, known map[string]signature) {
	sig, ok := known[n.name]
	if !ok {
		fail(n.line, "%s is unknown", n.name)
	}
	s.need(n, sig.extension)
	for _, a := range n.args {
		for i := 0; i < len(a.strings) && s.required["encoded-character"]; i++ {
			a.strings[i] = decodeCharacters(n.line, a.strings[i])
		}
		for i := 0; i < len(a.strings) && s.required["variables"]; i++ {
			for _, found := range reference.FindAllStringSubmatch(a.strings[i], -1) {
				s.checkNamespace(n, found[1])
			}
		}
	}
	s.takeTags(n, sig)
	if len(n.args) == len(sig.args)-1 && sig.args[0] < 'a' {
		n.args = slices.Insert(n.args, 0, arg{kind: 's', strings: []string{""}})
	} else if sig.args != "" && sig.args[0] < 'a' {
		s.need(n, "variables")
	}
	if !slices.EqualFunc(n.args, []byte(lower(sig.args)), fits) || sig.block != (n.block != nil) ||
		(sig.tests > 0) != (n.tests != nil) || (sig.tests == 2) != n.testList {
		fail(n.line, "%s has wrong arguments", n.name)
	}
	s.checkValues(n)
	for _, t := range n.tests {
		s.check(t, tests)
	}
	s.checkBlock(n.block)
}

func (s *Script) takeTags(n *node, sig signature) {
	for len(n.args) > 0 && n.args[0].kind == ':' {
		name, value := n.args[0].strings[0], arg{}
		n.args = n.args[1:]
		t := tags[name]
		if !slices.Contains(strings.Fields(sig.tags), name) || n.has(name) || t.group != "" && n.of(t.group) != "" {
			fail(n.line, ":%s is not allowed here", name)
		}
		s.need(n, t.extension)
		if t.value != 0 {
			if len(n.args) == 0 || !fits(n.args[0], t.value) {
				fail(n.line, ":%s lacks its value", name)
			}
			value, n.args = n.args[0], n.args[1:]
		}
		if n.tags == nil {
			n.tags = map[string]arg{}
		}
		n.tags[name] = value
	}
}

func (n *node) has(tag string) bool { _, ok := n.tags[tag]; return ok }

// of returns the tag of a group that the node has, or "".
func (n *node) of(group string) string {
	for name := range n.tags {
		if tags[name].group == group {
			return name
		}
	}
	return ""
}

func (n *node) text(tag string) string { return strings.Join(n.tags[tag].strings, "") }

var (
	reference    = regexp.MustCompile(`\$\{((?:[A-Za-z_]\w*\.)(?:\w+\.)*\w+|[A-Za-z_]\w*|\d+)\}`)
	variableName = regexp.MustCompile(`^(?i:global\.)?[A-Za-z_]\w*$`)
)

func (s *Script) checkNamespace(n *node, name string) {
	if space, _, ok := strings.Cut(lower(name), "."); ok && (space != "global" || !s.required["include"]) {
		fail(n.line, "the namespace %s is unknown", space)
	}
}

// constants returns the strings that have no variables.
func (s *Script) constants(a arg) []string {
	return slices.DeleteFunc(slices.Clone(a.strings), func(t string) bool { return s.required["variables"] && reference.MatchString(t) })
}

// checkValues finds the faults of constant arguments, so that users see them when they save a script.
func (s *Script) checkValues(n *node) {
	match := n.of("match")
	if n.has("comparator") {
		s.need(n, "comparator-"+lower(n.text("comparator")))
		if n.comparator() == numeric && (match == "contains" || match == "matches" || match == "regex") {
			fail(n.line, "numbers have no :%s", match)
		}
	}
	switch {
	case (match == "value" || match == "count") && relations[lower(n.text(match))] == nil:
		fail(n.line, "the relation %q is unknown", n.text(match))
	case n.name == "size" && n.of("size") == "":
		fail(n.line, "size needs :over or :under")
	case n.has("last") && !n.has("index") && n.name != "duplicate":
		fail(n.line, ":last needs :index")
	case n.name == "vacation" && n.has("seconds"):
		s.need(n, "vacation-seconds")
	case n.name == "set":
		if !variableName.MatchString(n.args[0].strings[0]) {
			fail(n.line, "invalid name of a variable")
		}
		s.checkNamespace(n, n.args[0].strings[0])
	case match == "regex":
		for _, key := range s.constants(n.args[len(n.args)-1]) {
			parseRegex(n, key)
		}
	}
	for _, from := range s.constants(n.tags["from"]) {
		addressOf(n, from)
	}
	if len(n.args) == 0 {
		return
	}
	for _, first := range s.constants(n.args[0]) {
		switch name := lower(first); {
		case n.name == "redirect":
			addressOf(n, first)
		case n.name == "envelope" && name != "from" && name != "to" && name != "auth":
			fail(n.line, "the envelope has no %q", first)
		case n.name == "address" && slices.Contains([]string{"subject", "date", "received", "message-id"}, name):
			fail(n.line, "%s has no addresses", first)
		}
	}
}

func addressOf(n *node, text string) string {
	a, err := mail.ParseAddress(text)
	if err != nil {
		fail(n.line, "%q is no address", text)
	}
	a.Name = ""
	return strings.Trim(a.String(), "<>")
}

// Sends returns the addresses of all redirects as they are written, and whether there is a vacation reply.
func (s *Script) Sends() (redirects []string, replies bool) {
	var walk func([]*node)
	walk = func(list []*node) {
		for _, n := range list {
			if n.name == "redirect" {
				redirects = append(redirects, n.args[0].strings[0])
			}
			replies = replies || n.name == "vacation"
			walk(n.block)
		}
	}
	walk(s.commands)
	return redirects, replies
}
