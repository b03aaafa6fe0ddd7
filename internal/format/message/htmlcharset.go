package message

import (
	"io"
	"strings"

	htmlcharset "golang.org/x/net/html/charset"
)

// htmlHead is the number of octets in which browsers look for the charset of HTML.
const htmlHead = 1024

// inHTML reports whether the charset of a text part may stand only in its HTML. Some programs write
// US-ASCII into the header of any text.
func (p *Part) inHTML() bool {
	name := p.Param("charset")
	return p.isHTML() && (name == "" || strings.EqualFold(name, "us-ascii"))
}

// charsetIn returns the charset of a text part.
func (p *Part) charsetIn(mail io.ReaderAt) charset {
	if !p.inHTML() {
		return p.charset()
	}
	head := make([]byte, htmlHead)
	n, _ := io.ReadFull(p.octets(mail), head) // the caller reads the text again, and gets the same error
	return charsetOfHTML(head[:n])
}

// charsetOfHTML returns the charset that the beginning of an HTML document names, in a <meta> tag or
// by a byte-order mark.
func charsetOfHTML(head []byte) charset {
	_, name, _ := htmlcharset.DetermineEncoding(head, "")
	if name == "windows-1252" { // also if the document names no charset; the text may be UTF-8
		name = ""
	}
	return charsetNamed(name)
}
