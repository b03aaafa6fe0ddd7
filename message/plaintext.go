package message

import (
	"io"
	"strings"
)

// PlainText returns the body of the mail as UTF-8 with LF at line ends, and at most limit bytes of
// it. The body is the first plain text that is not empty, or else the text of the first HTML part.
// Attachments are not part of it. A part that cannot be read ends where the error is.
func (m *Message) PlainText(mail io.ReaderAt, limit int) (text string, truncated bool) {
	for _, subtype := range []string{"plain", "html"} {
		for _, part := range m.Root.appendBodies(nil, subtype) {
			text, truncated = readUpTo(part.searched(mail), limit)
			if truncated || strings.TrimSpace(text) != "" {
				return text, truncated
			}
		}
	}
	return "", false
}

// appendBodies appends the text parts of this subtype that are no attachments.
func (p *Part) appendBodies(list []*Part, subtype string) []*Part {
	if p.IsMultipart() {
		for _, child := range p.Children {
			list = child.appendBodies(list, subtype)
		}
		return list
	}
	if p.Type != "text" || p.Subtype != subtype || p.isAttachment() {
		return list
	}
	return append(list, p)
}

// readUpTo reads UTF-8 text, replaces CRLF by LF, and cuts the result between two characters.
func readUpTo(r io.Reader, limit int) (text string, truncated bool) {
	raw, _ := io.ReadAll(io.LimitReader(r, 2*int64(limit)+2)) // enough even if all of it is CRLF
	text = strings.ReplaceAll(string(raw), "\r\n", "\n")
	if len(text) <= limit {
		return text, false
	}
	return strings.ToValidUTF8(text[:limit], ""), true
}
