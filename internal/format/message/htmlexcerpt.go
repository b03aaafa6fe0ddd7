package message

import (
	"io"

	"golang.org/x/text/transform"
)

// htmlBlock is the number of octets of HTML that are decoded at a time. Most mails are shorter, and
// are decoded only if they have no plain text.
const htmlBlock = 32 << 10

// An htmlExcerpt collects the first visible text of an HTML part, however many styles and inline
// images come before it. Blocks have a fixed size, so the result does not depend on the pieces in
// which the mail arrives.
type htmlExcerpt struct {
	part    *Part
	block   []byte // not yet decoded
	decoded int64  // octets of the body before block
	done    bool   // the rest of the part is not needed
	decoder *htmlDecoder
}

// fill appends as much of b as the block has room for, and returns the rest.
func (e *htmlExcerpt) fill(b []byte) (rest []byte) {
	n := min(len(b), htmlBlock-len(e.block))
	e.block = append(e.block, b[:n]...)
	return b[n:]
}

func (e *htmlExcerpt) decodeBlock() {
	if e.decoder == nil {
		e.decoder = &htmlDecoder{part: e.part, transfer: transferDecoder{transfer: e.part.transfer()}}
		e.decoder.doc.layout = new(htmlLayout)
	}
	e.decoder.decode(e.block)
	e.decoded += int64(len(e.block))
	e.block = e.block[:0]
	e.done = len(e.decoder.doc.text.b) >= excerptSize
}

// text returns the text after the part has ended.
func (e *htmlExcerpt) text() string {
	if e.part == nil {
		return ""
	}
	left := max(e.part.Body().Len()-e.decoded, 0) // without the line end before a boundary
	e.block = e.block[:min(int64(len(e.block)), left)]
	e.decodeBlock()
	return e.decoder.finish()
}

// An htmlDecoder turns the blocks of an HTML part into text.
type htmlDecoder struct {
	part     *Part
	transfer transferDecoder
	octets   []byte         // the current block without its transfer encoding
	toUTF8   io.WriteCloser // writes to doc; nil before the first block
	doc      htmlText
}

func (d *htmlDecoder) decode(block []byte) {
	if d.transfer.transfer == base64Transfer || d.transfer.transfer == quotedPrintable {
		d.octets = d.transfer.decode(d.octets[:0], block)
		block = d.octets
	}
	if d.toUTF8 == nil {
		d.toUTF8 = transform.NewWriter(d, d.charset(block).decoder())
	}
	_, _ = d.toUTF8.Write(block) // neither these charsets nor Write fail
}

// charset returns the charset of the part, whose body begins with start.
func (d *htmlDecoder) charset(start []byte) charset {
	if d.part.inHTML() {
		return charsetOfHTML(start[:min(len(start), htmlHead)])
	}
	return d.part.charset()
}

// Write takes HTML in UTF-8.
func (d *htmlDecoder) Write(html []byte) (int, error) {
	d.doc.add(html)
	return len(html), nil
}

func (d *htmlDecoder) finish() string {
	_, _ = d.toUTF8.Write(d.transfer.finish(nil))
	_ = d.toUTF8.Close()
	d.doc.finish()
	return string(d.doc.text.b)
}
