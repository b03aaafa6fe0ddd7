package sieve

import (
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/format/message"
)

const (
	maxPartHeader = 128 << 10 // bytes that tests see of the header of a MIME part
	maxLoops      = 4         // levels of foreverypart
)

// root returns the MIME tree of the mail, or nil if the run has failed.
func (r *run) root() *message.Part {
	if r.structure == nil && r.spend64(r.mail.Size/scanBytes) && r.willRead(r.mail.Size) {
		parser := message.NewParser(message.Limits{})
		_, err := io.Copy(parser, r.section(0, r.mail.Size))
		r.abort(err)
		r.structure = parser.Finish()
	}
	if r.err != nil {
		return nil
	}
	return &r.structure.Root
}

func (r *run) section(start, end int64) io.Reader {
	return io.NewSectionReader(r.mail.Text, start, max(0, end-start))
}

// read returns at most limit bytes of a text of the mail.
func (r *run) read(text io.Reader, limit int) string {
	const openSteps = 500 // for the buffers of the decoders
	var b strings.Builder
	if r.spend(openSteps) {
		var buffer [4096]byte
		_, err := io.CopyBuffer(&b, io.LimitReader(text, int64(limit)), buffer[:])
		r.abort(err)
	}
	r.spend(b.Len() / decodeBytes)
	return b.String()
}

// walk visits a part and its descendants, depth first, until visit returns false or the run
// fails. It reports whether it has visited all.
func (r *run) walk(part *message.Part, visit func(*message.Part) bool) bool {
	return r.spend(nodeSteps) && visit(part) && r.walkChildren(part, visit)
}

func (r *run) walkChildren(part *message.Part, visit func(*message.Part) bool) bool {
	for _, child := range part.Children {
		if !r.walk(child, visit) {
			return false
		}
	}
	return true
}

func (r *run) partHeader(part *message.Part) header {
	if part == &r.structure.Root {
		return r.mailHeader()
	}
	h, known := r.partHeaders[part]
	if known {
		return h
	}
	text := r.read(r.section(part.HeaderStart, part.BodyStart), maxPartHeader)
	h = r.parseHeader([]byte(text))
	if r.partHeaders == nil {
		r.partHeaders = map[*message.Part]header{}
	}
	r.partHeaders[part] = h
	return h
}

// A scope says which headers a test reads (RFC 5703 §4).
type scope uint8

const (
	mailScope     scope = iota
	partScope           // :mime
	anyChildScope       // :mime :anychild
)

func (a *arguments) scope() scope {
	isMIME := a.has("mime")
	if isMIME {
		a.c.need("mime", ":mime")
	}
	anyChild := a.has("anychild")
	switch {
	case anyChild && !isMIME:
		a.c.fail(":anychild needs :mime")
	case anyChild:
		return anyChildScope
	case isMIME:
		return partScope
	}
	return mailScope
}

// test returns a test that holds if any header in the scope passes.
func (s scope) test(passes func(*run, header) bool) test {
	return func(r *run) bool {
		switch {
		case s == anyChildScope:
			return r.anyPartPasses(passes)
		case s == partScope && r.part != nil:
			return passes(r, r.partHeader(r.part))
		default:
			return passes(r, r.mailHeader())
		}
	}
}

func (r *run) anyPartPasses(passes func(*run, header) bool) bool {
	start := r.part
	if start == nil {
		start = r.root()
	}
	found := false
	r.walk(start, func(part *message.Part) bool {
		found = passes(r, r.partHeader(part))
		return !found
	})
	return found
}

// mimeOption takes the option of the test header, and returns the function that finds the values
// of a field (RFC 5703 §4.1).
func (a *arguments) mimeOption(s scope) func(*run, *field) []value {
	tag := a.oneOf("type", "subtype", "contenttype", "param")
	option := tag.tag
	if option == "" {
		return (*run).decodedValue
	}
	if s == mailScope {
		a.c.fail(":%s needs :mime", option)
	}
	parameters := a.c.templates(tag.strings)
	return func(r *run, f *field) []value {
		if !r.spend(4 * len(f.raw)) {
			return nil
		}
		content := message.ParseContentField(f.raw)
		if option != "param" {
			return []value{r.newValue(contentName(f.name, content, option))}
		}
		var values []value
		for _, name := range parameters {
			if !r.spend(4 * len(f.raw)) {
				return nil
			}
			text, found := content.Param(r.expand(name))
			if found {
				values = append(values, r.newValue(text))
			}
		}
		return values
	}
}

// contentName returns the value of :type, :subtype or :contenttype for a field.
func contentName(fieldName string, content message.ContentField, option string) string {
	switch {
	case fieldName == "content-disposition" && option != "subtype":
		return content.Type
	case fieldName != "content-type":
		return ""
	case option == "type":
		return content.Type
	case option == "subtype":
		return content.Subtype
	}
	return content.Type + "/" + content.Subtype
}

// forEveryPart compiles the loop of RFC 5703 §3.1. The outermost loop begins with the mail itself,
// and an inner one has the descendants of the outer one's part.
func (c *compiler) forEveryPart(n *node) command {
	c.need("foreverypart", n.name)
	a := c.arguments(n, shape{block: true})
	name := c.literal(a.oneOf("name").text())
	a.end()
	depth := len(c.loops)
	if depth == maxLoops {
		c.fail("foreverypart is nested more than %d levels deep", maxLoops)
	}
	c.loops = append(c.loops, name)
	body := c.block(n.block)
	c.loops = c.loops[:depth]

	return func(r *run) {
		outer := r.part
		visit := func(part *message.Part) bool {
			r.part = part
			body.run(r)
			return r.exit == noExit
		}
		if outer == nil {
			r.walk(r.root(), visit)
		} else {
			r.walkChildren(outer, visit)
		}
		r.part = outer
		if r.exit == exitLoop && r.breakDepth == depth {
			r.exit = noExit
		}
	}
}

// breakLoop compiles the command of RFC 5703 §3.2.
func (c *compiler) breakLoop(a *arguments) command {
	name := c.literal(a.oneOf("name").text())
	for depth, loop := range slices.Backward(c.loops) {
		if name == "" || name == loop {
			return func(r *run) {
				r.exit = exitLoop
				r.breakDepth = depth
			}
		}
	}
	if name != "" {
		c.fail("break is not inside a loop with the name %.40q", name)
	}
	c.fail("break is not inside foreverypart")
	return nil
}

// extractText compiles the command of RFC 5703 §7. Parts that are not text give the empty string.
func (c *compiler) extractText(a *arguments) command {
	c.need("variables", a.name)
	if len(c.loops) == 0 {
		c.fail("extracttext is not inside foreverypart")
	}
	modifiers := a.modifiers()
	characters := maxValue
	first := a.oneOf("first")
	if first.tag != "" {
		characters = int(min(first.number, maxValue))
	}
	target := a.variable()
	return func(r *run) {
		text := ""
		if r.part.Type == "text" {
			text = r.partText(r.part, true, characters*utf8.UTFMax)
		}
		r.allocate(len(text))
		r.set(target, r.modify(truncate(text, characters), modifiers))
	}
}
