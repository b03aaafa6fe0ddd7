package sieve

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/format/message"
)

// maxBodyText is the number of decoded bytes that a test sees of the body.
const maxBodyText = 4 << 20

// A bodyCache has the texts that earlier tests have read, by their transform. It is emptied when
// it has more than maxBodyText bytes and another transform is needed.
type bodyCache struct {
	texts map[string][]value
	size  int
}

// body compiles the test of RFC 5173.
func (c *compiler) body(a *arguments) test {
	m := a.matcher()
	m.noCaptures = true
	tag := a.oneOf("raw", "text", "content")
	transform := cmp.Or(tag.tag, "text")
	types := c.templates(tag.strings)
	a.keys(m)
	return func(r *run) bool {
		return m.test(r, r.bodyTexts(transform, r.expandAll(types)))
	}
}

func (r *run) bodyTexts(transform string, types []string) []value {
	key := transform
	if types != nil {
		key = fmt.Sprintf("%q", types)
		r.allocate(len(key))
	}
	cache := &r.bodies
	texts, known := cache.texts[key]
	if known {
		return texts
	}
	root := r.root()
	if root == nil || !r.hasBody(root) {
		return nil
	}
	if cache.texts == nil || cache.size > maxBodyText {
		*cache = bodyCache{texts: map[string][]value{}}
	}

	b := bodyReader{r: r, room: maxBodyText}
	switch transform {
	case "raw":
		b.add(b.raw(root.BodyStart, root.End))
	case "text":
		r.walk(root, b.addText)
	case "content":
		for i := range types {
			types[i] = lower(types[i])
		}
		b.types = types
		r.walk(root, b.addContent)
	}
	cache.texts[key] = b.texts
	cache.size += maxBodyText - b.room + len(b.texts)*valueMemory
	return b.texts
}

// hasBody reports whether an empty line follows the header. Without it, not even the empty key
// matches (RFC 5173 §4).
func (r *run) hasBody(root *message.Part) bool {
	if root.BodyStart < root.End {
		return true
	}
	const emptyLine = "\n\r\n"
	end := r.read(r.section(max(0, root.End-int64(len(emptyLine))), root.End), len(emptyLine))
	return end == emptyLine || strings.HasSuffix(end, "\n\n")
}

// partText returns at most limit bytes of the decoded body of a part. With readable, HTML loses
// its markup.
func (r *run) partText(part *message.Part, readable bool, limit int) string {
	size := part.End - part.BodyStart
	// A decoder may have to skip the whole part to find one byte.
	if !r.spend64(size / scanBytes) {
		return ""
	}
	text := part.Text(r.mail.Text)
	if !readable || part.Subtype != "html" {
		return r.read(text, limit)
	}
	html := r.read(text, maxBodyText)
	if !r.spend(len(html)) {
		return ""
	}
	plain := message.StripHTML(html)
	return plain[:min(len(plain), limit)]
}

// A bodyReader collects the texts of one transform (RFC 5173 §5).
type bodyReader struct {
	r     *run
	types []string // of :content, in lower case
	texts []value
	room  int // bytes left of maxBodyText
}

func (b *bodyReader) add(text string) {
	b.room -= len(text)
	b.texts = append(b.texts, value{text: text, folded: upper(text)})
}

func (b *bodyReader) raw(start, end int64) string {
	return b.r.read(b.r.section(start, end), b.room)
}

// addText and addContent report whether there is room for more.
func (b *bodyReader) addText(part *message.Part) bool {
	if part.Type == "text" {
		b.add(b.r.partText(part, true, b.room))
	}
	return b.room > 0
}

func (b *bodyReader) addContent(part *message.Part) bool {
	switch {
	case !b.wants(part):
	case part.IsMultipart():
		b.add(withoutLastLine(b.raw(part.BodyStart, part.Children[0].HeaderStart)))
		b.add(epilogue(b.raw(part.Children[len(part.Children)-1].End, part.End)))
	case part.IsMessage():
		b.add(b.raw(part.BodyStart, part.Children[0].BodyStart))
	default:
		b.add(b.r.partText(part, false, b.room))
	}
	return b.room > 0
}

func (b *bodyReader) wants(part *message.Part) bool {
	b.r.spend(len(b.types))
	full := part.Type + "/" + part.Subtype
	for _, wanted := range b.types {
		if wanted == "" || wanted == part.Type || wanted == full {
			return true
		}
	}
	return false
}

// withoutLastLine removes the boundary from the text before the first part of a multipart.
func withoutLastLine(text string) string {
	end := strings.LastIndexByte(strings.TrimSuffix(text, "\n"), '\n')
	return text[:end+1]
}

// epilogue removes the boundary from the text after the last part of a multipart.
func epilogue(text string) string {
	_, after, _ := strings.Cut(strings.TrimLeft(text, "\r\n"), "\n")
	return after
}
