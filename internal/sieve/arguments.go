package sieve

import "slices"

// A tagDefinition has the kind of value that follows a tag, and the extension that the tag needs
// besides that of its command.
type tagDefinition struct {
	value     argumentKind
	extension string
}

// tagDefinitions leaves out the tags that have no value and need no extension.
var tagDefinitions = map[string]tagDefinition{
	"addresses":  {value: listArgument},
	"comparator": {value: stringArgument},
	"content":    {value: listArgument},
	"copy":       {extension: "copy"},
	"count":      {value: stringArgument, extension: "relational"},
	"create":     {extension: "mailbox"},
	"days":       {value: numberArgument},
	"detail":     {extension: "subaddress"},
	"encodeurl":  {extension: "enotify"},
	"first":      {value: numberArgument},
	"flags":      {value: listArgument, extension: "imap4flags"},
	"from":       {value: stringArgument},
	"handle":     {value: stringArgument},
	"header":     {value: stringArgument},
	"importance": {value: stringArgument},
	"index":      {value: numberArgument, extension: "index"},
	"message":    {value: stringArgument},
	"name":       {value: stringArgument},
	"options":    {value: listArgument},
	"param":      {value: listArgument},
	"quoteregex": {extension: "regex"},
	"regex":      {extension: "regex"},
	"seconds":    {value: numberArgument},
	"specialuse": {value: stringArgument, extension: "special-use"},
	"subject":    {value: stringArgument},
	"uniqueid":   {value: stringArgument},
	"user":       {extension: "subaddress"},
	"value":      {value: stringArgument, extension: "relational"},
	"zone":       {value: stringArgument},
}

// A shape says what follows the arguments of a node.
type shape struct {
	test, testList, block bool
}

// arguments has the arguments of a node that the compiler has not taken yet (RFC 5228 §2.6). The
// compiler takes the tags first, and then the positional arguments in their order.
type arguments struct {
	c    *compiler
	name string     // of the node
	line int        // of the node
	tags []argument // each with the number or the strings of its value
	rest []argument // the positional arguments
}

// arguments checks the shape of a node, and separates its tags from its positional arguments.
func (c *compiler) arguments(n *node, want shape) *arguments {
	c.line = n.line
	c.script.memory += nodeMemory
	c.checkShape(n, want)
	a := &arguments{c: c, name: n.name, line: n.line, rest: n.arguments}
	for len(a.rest) > 0 && a.rest[0].kind == tagArgument {
		tag := a.rest[0]
		a.rest = a.rest[1:]
		kind := tagDefinitions[tag.tag].value
		if kind != noArgument {
			if len(a.rest) == 0 || !a.rest[0].is(kind) {
				c.line = tag.line
				c.fail(":%s must be followed by %s", tag.tag, kind)
				break
			}
			tag.number = a.rest[0].number
			tag.strings = a.rest[0].strings
			a.rest = a.rest[1:]
		}
		a.tags = append(a.tags, tag)
	}
	return a
}

func (c *compiler) checkShape(n *node, want shape) {
	switch {
	case want.testList && !n.testList:
		c.fail("%s needs a list of tests in parentheses", n.name)
	case want.test && (len(n.tests) == 0 || n.testList):
		c.fail("%s needs one test, without parentheses", n.name)
	case !want.test && !want.testList && len(n.tests) > 0:
		c.fail(`unexpected %.40q after %s; a ";", a "," or quotes may be missing`, n.tests[0].name, n.name)
	case want.block && !n.hasBlock:
		c.fail("%s needs a block in braces", n.name)
	case !want.block && n.hasBlock:
		c.fail("%s cannot have a block", n.name)
	}
}

// oneOf takes the tag that has one of the names, which exclude each other. If there is none, the
// result is the zero value.
func (a *arguments) oneOf(names ...string) argument {
	var found argument
	others := a.tags[:0]
	for _, tag := range a.tags {
		if !slices.Contains(names, tag.tag) {
			others = append(others, tag)
			continue
		}
		a.c.line = tag.line
		if found.tag != "" {
			a.c.fail("%s cannot have both :%s and :%s", a.name, found.tag, tag.tag)
		}
		a.c.need(tagDefinitions[tag.tag].extension, ":"+tag.tag)
		found = tag
	}
	a.tags = others
	return found
}

// has takes a tag without a value, and reports whether it was there.
func (a *arguments) has(name string) bool {
	return a.oneOf(name).tag != ""
}

// tagString takes a tag and returns its string, which is empty if the tag is missing.
func (a *arguments) tagString(name string) template {
	return a.c.template(a.oneOf(name).text())
}

// tagList takes a tag and returns its strings, or nil if the tag is missing.
func (a *arguments) tagList(name string) []template {
	return a.c.templates(a.oneOf(name).strings)
}

// text returns the string of an argument, or "" if it has none.
func (a argument) text() string {
	if len(a.strings) == 0 {
		return ""
	}
	return a.strings[0]
}

// positional takes the next positional argument. The meaning is for error messages.
func (a *arguments) positional(kind argumentKind, meaning string) argument {
	a.refuseTags()
	if len(a.rest) == 0 {
		a.c.line = a.line
		a.c.fail("%s lacks its %s", a.name, meaning)
		return argument{}
	}
	next := a.rest[0]
	a.rest = a.rest[1:]
	a.c.line = next.line
	if !next.is(kind) {
		a.c.fail("%s expects %s as its %s, but has %s", a.name, kind, meaning, next.kind)
		return argument{}
	}
	return next
}

func (a *arguments) string(meaning string) template {
	return a.c.template(a.positional(stringArgument, meaning).text())
}

func (a *arguments) list(meaning string) []template {
	return a.c.templates(a.positional(listArgument, meaning).strings)
}

func (a *arguments) refuseTags() {
	if len(a.tags) > 0 {
		a.c.line = a.tags[0].line
		a.c.failUnavailable("%s has no tag :%.40s", a.name, a.tags[0].tag)
	}
}

// end fails if an argument is left.
func (a *arguments) end() {
	a.refuseTags()
	if len(a.rest) == 0 {
		return
	}
	extra := a.rest[0]
	a.c.line = extra.line
	if extra.kind == tagArgument {
		a.c.fail(":%.40s must come before the other arguments of %s", extra.tag, a.name)
		return
	}
	a.c.fail("%s has too many arguments", a.name)
}
