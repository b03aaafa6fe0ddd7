package sieve

import "slices"

// A command and a test are the compiled forms of a node. They keep no state: all that changes is
// in the run.
type (
	command func(*run)
	test    func(*run) bool
)

// A definition describes a command or a test that has neither tests nor a block.
type definition[T any] struct {
	extension string // "" for those of RFC 5228 itself
	compile   func(*compiler, *arguments) T
}

var commandDefinitions = map[string]definition[command]{
	"addflag":     {"imap4flags", (*compiler).addFlag},
	"break":       {"foreverypart", (*compiler).breakLoop},
	"discard":     {"", (*compiler).discard},
	"ereject":     {"ereject", (*compiler).reject},
	"error":       {"ihave", (*compiler).errorCommand},
	"extracttext": {"extracttext", (*compiler).extractText},
	"fileinto":    {"fileinto", (*compiler).fileInto},
	"global":      {"include", (*compiler).global},
	"include":     {"include", (*compiler).include},
	"keep":        {"", (*compiler).keep},
	"notify":      {"enotify", (*compiler).notify},
	"redirect":    {"", (*compiler).redirect},
	"reject":      {"reject", (*compiler).reject},
	"removeflag":  {"imap4flags", (*compiler).removeFlag},
	"return":      {"include", (*compiler).returnCommand},
	"set":         {"variables", (*compiler).set},
	"setflag":     {"imap4flags", (*compiler).setFlag},
	"stop":        {"", (*compiler).stop},
	"vacation":    {"vacation", (*compiler).vacation},
}

var testDefinitions = map[string]definition[test]{
	"address":                  {"", (*compiler).address},
	"body":                     {"body", (*compiler).body},
	"currentdate":              {"date", (*compiler).currentDate},
	"date":                     {"date", (*compiler).date},
	"duplicate":                {"duplicate", (*compiler).duplicate},
	"envelope":                 {"envelope", (*compiler).envelope},
	"environment":              {"environment", (*compiler).environment},
	"exists":                   {"", (*compiler).exists},
	"false":                    {"", (*compiler).constant},
	"hasflag":                  {"imap4flags", (*compiler).hasFlag},
	"header":                   {"", (*compiler).header},
	"ihave":                    {"ihave", (*compiler).ihave},
	"mailboxexists":            {"mailbox", (*compiler).mailboxExists},
	"notify_method_capability": {"enotify", (*compiler).notifyMethodCapability},
	"size":                     {"", (*compiler).size},
	"specialuse_exists":        {"special-use", (*compiler).specialUseExists},
	"string":                   {"variables", (*compiler).stringTest},
	"true":                     {"", (*compiler).constant},
	"valid_notify_method":      {"enotify", (*compiler).validNotifyMethod},
}

// A compiler checks the nodes of one script and compiles them.
type compiler struct {
	script *Script
	line   int // of the node or argument that was read last
	err    *Error
	// unavailable means that err is about something that an extension might provide.
	unavailable bool
	// lacksExtension is set by an ihave test for an extension that Starling lacks. From there on,
	// the use of something unavailable is an error only if a run reaches it (RFC 5463 §4).
	lacksExtension bool

	enabled    map[string]bool     // extensions
	variables  map[string]variable // by their names in lower case
	loops      []string            // the names of the enclosing loops, the outermost first
	regexSize  int                 // of all constant regular expressions
	described  map[listed]bool
	isDisabled bool // within "if false"
}

func newCompiler() *compiler {
	return &compiler{
		script:    &Script{memory: scriptMemory},
		enabled:   map[string]bool{"comparator-i;octet": true, "comparator-i;ascii-casemap": true},
		variables: map[string]variable{},
		described: map[listed]bool{},
	}
}

func (c *compiler) fail(format string, args ...any) {
	if c.err == nil {
		c.err = errorAt(c.line, format, args...)
	}
}

// failUnavailable is fail for a name that is unknown, or whose extension is not enabled.
func (c *compiler) failUnavailable(format string, args ...any) {
	if c.err == nil {
		c.fail(format, args...)
		c.unavailable = true
	}
}

// check fails with the text of err, unless it is nil.
func (c *compiler) check(err error) {
	if err != nil {
		c.fail("%v", err)
	}
}

// need fails unless the script has enabled the extension that the feature belongs to.
func (c *compiler) need(extension, feature string) {
	if extension != "" && !c.enabled[extension] {
		c.failUnavailable("%s needs require %q", feature, extension)
	}
}

func (c *compiler) enable(extension string) {
	c.enabled[extension] = true
	if extension == "vacation-seconds" { // RFC 6131 §2
		c.enabled["vacation"] = true
	}
}

// requirements enables the extensions that the first commands require, and returns the other
// commands (RFC 5228 §3.2).
func (c *compiler) requirements(nodes []*node) []*node {
	for len(nodes) > 0 && nodes[0].name == "require" {
		a := c.arguments(nodes[0], shape{})
		for _, name := range a.positional(listArgument, "extensions").strings {
			if !slices.Contains(Extensions, name) {
				c.fail("the extension %.80q is not supported", name)
			}
			c.enable(name)
		}
		a.end()
		nodes = nodes[1:]
	}
	return nodes
}

// compileSimple compiles a command or test of a table of definitions.
func compileSimple[T any](c *compiler, n *node, kind string, definitions map[string]definition[T]) T {
	c.line = n.line
	d, known := definitions[n.name]
	if !known {
		c.failUnavailable("%.40q is not a known %s", n.name, kind)
		var none T
		return none
	}
	c.need(d.extension, n.name)
	a := c.arguments(n, shape{})
	compiled := d.compile(c, a)
	a.end()
	return compiled
}

// postponeError removes and returns the compiler's error if it only counts when a run reaches its
// node. Otherwise it returns nil.
func (c *compiler) postponeError() *Error {
	if !c.lacksExtension || !c.unavailable {
		return nil
	}
	err := c.err
	c.err = nil
	c.unavailable = false
	return err
}

// ihave compiles the test of RFC 5463 §4.
func (c *compiler) ihave(a *arguments) test {
	names := a.positional(listArgument, "extensions").strings
	if c.err != nil {
		return nil
	}
	for _, name := range names {
		changesStrings := name == "variables" || name == "encoded-character"
		if !slices.Contains(Extensions, name) || changesStrings && !c.enabled[name] {
			c.lacksExtension = true
			return func(*run) bool { return false }
		}
	}
	for _, name := range names {
		c.enable(name)
	}
	return func(*run) bool { return true }
}

// errorCommand compiles the command of RFC 5463 §5.
func (c *compiler) errorCommand(a *arguments) command {
	text := a.string("message")
	return func(r *run) {
		r.fail("the script reports the error %.200q", r.expand(text))
	}
}
