package message

import (
	"io"
	"regexp"
	"slices"
	"strings"
)

// PlainText returns the body of the mail as UTF-8 with LF at line ends, and at most limit bytes of
// it. The body consists of all text parts that are no attachments, also those of forwarded mails,
// with an empty line between them. Of alternatives it has the plain text, unless that is empty. The
// text of HTML is followed by its links. A part that cannot be read ends where the error is.
func (m *Message) PlainText(mail io.ReaderAt, limit int) (text string, truncated bool) {
	text = m.Root.plainText(mail, limit)
	if len(text) <= limit {
		return text, false
	}
	return strings.ToValidUTF8(text[:limit], ""), true
}

// plainText returns the text of a part, or more than limit bytes of it.
func (p *Part) plainText(mail io.ReaderAt, limit int) string {
	switch {
	case p.IsMultipart() && p.Subtype == "alternative":
		return p.bestAlternative(mail, limit)
	case len(p.Children) > 0:
		return p.joinedText(mail, limit)
	case p.Type != "text" || p.isAttachment():
		return ""
	case p.isHTML():
		return htmlAsText(p.Text(mail))
	case p.Subtype != "plain":
		return ""
	}
	raw, _ := io.ReadAll(io.LimitReader(p.Text(mail), 2*int64(limit)+2)) // enough even if all is CRLF
	return strings.ReplaceAll(string(raw), "\r\n", "\n")
}

// bestAlternative returns the first text that is not empty, and tries plain texts first.
func (p *Part) bestAlternative(mail io.ReaderAt, limit int) string {
	for _, wantPlain := range []bool{true, false} {
		for _, child := range p.Children {
			isPlain := child.Type == "text" && child.Subtype == "plain"
			if isPlain != wantPlain {
				continue
			}
			text := child.plainText(mail, limit)
			if !onlySpace(text) {
				return text
			}
		}
	}
	return ""
}

// joinedText returns the texts of the children, one after the other.
func (p *Part) joinedText(mail io.ReaderAt, limit int) string {
	var texts []string
	size := 0
	for _, child := range p.Children {
		text := child.plainText(mail, limit)
		if onlySpace(text) {
			continue
		}
		texts = append(texts, strings.TrimSuffix(text, "\n")+"\n")
		size += len(text)
		if size > limit {
			break
		}
	}
	return strings.Join(texts, "\n")
}

func onlySpace(text string) bool { return strings.TrimSpace(text) == "" }

// padding matches the runs of invisible characters with which newsletters fill their previews.
var padding = regexp.MustCompile(`[ \x{034f}\x{2007}\x{200b}-\x{200f}\x{feff}]{3,}`)

// htmlAsText returns the paragraphs that a reader of the HTML sees, and then a line for each link.
func htmlAsText(html io.Reader) string {
	layout := &htmlLayout{keepLinks: true}
	decoder := htmlDecoder{doc: htmlText{layout: layout}}
	_, _ = io.Copy(&decoder, html)
	decoder.doc.finish()
	text := strings.TrimSpace(padding.ReplaceAllString(string(decoder.doc.text.b), " "))
	if len(layout.links) > 0 {
		text = strings.TrimSpace(text + "\n\n" + strings.Join(slices.Compact(layout.links), "\n"))
	}
	if text == "" {
		return ""
	}
	return text + "\n"
}
