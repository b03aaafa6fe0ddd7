package message

import (
	"bytes"
	"io"
	"slices"
	"unicode/utf8"
)

// A Matcher searches mails for one text, ignoring case (SEARCH BODY, TEXT, HEADER and similar
// keys). It reuses its buffers from mail to mail, so only one goroutine may use it at a time.
type Matcher struct {
	needle []byte // in the form of foldText, with single spaces
	ascii  bool   // the needle is ASCII: it may be found before the text is decoded
	phrase bool   // the needle has a space
	breaks bool   // line ends in window are white space

	window  []byte // case-folded text: the end of the last block, where a match may start, and the current one
	block   []byte // the current block before decoding
	decoder transferDecoder
	source  []byte // the current block of HTML
	html    htmlText
}

// matchBlock is the number of octets read at a time, and the longest header field that is searched
// in one piece.
const matchBlock = 32 << 10

// NewMatcher returns a Matcher for needle, which is UTF-8. Every text contains the empty needle.
// Texts are compared by the collation i;unicode-casemap (RFC 5051): in any letter case, with the
// same rules for all languages. The collation puts an accent after its letter. So "caf" and "cafe"
// are in "café", but "munchen" is not in "münchen". All white space is the same, so a phrase is also
// found if a line ends within it.
func NewMatcher(needle string) *Matcher {
	folded := singleSpaces(foldText(nil, needle), true)
	return &Matcher{needle: folded, ascii: isASCII(folded), phrase: bytes.IndexByte(folded, ' ') >= 0}
}

// singleSpaces replaces each run of white space in b by one space. Line ends are white space only if
// breaks is set. It changes b.
func singleSpaces(b []byte, breaks bool) []byte {
	n := 0
	for _, c := range b {
		if c == '\t' || breaks && isSpace(rune(c)) {
			c = ' '
		}
		if c == ' ' && n > 0 && b[n-1] == ' ' {
			continue
		}
		b[n] = c
		n++
	}
	return b[:n]
}

// isSpace reports whether r is white space in the form of foldText.
func isSpace(r rune) bool { return r == ' ' || '\t' <= r && r <= '\r' }

// Text reports whether the decoded text of m contains the needle. It searches text parts and the
// headers of embedded mails (SEARCH BODY). If headers is set, it also searches the header of the
// mail and the headers of its parts (SEARCH TEXT, RFC 9051 §6.4.4). In HTML it searches the text
// that a reader sees, and the values of alt, title and href. All errors come from the reader mail.
func (x *Matcher) Text(m *Message, mail io.ReaderAt, headers bool) (bool, error) {
	if len(x.needle) == 0 {
		return true, nil
	}
	return x.part(&m.Root, mail, headers, false)
}

// part searches a part and its children. The depth of the structure bounds the recursion.
func (x *Matcher) part(p *Part, mail io.ReaderAt, headers, embedded bool) (bool, error) {
	if headers || embedded {
		if found, err := x.headerRange(p.Header(), mail); found || err != nil {
			return found, err
		}
	}
	for _, c := range p.Children {
		if found, err := x.part(c, mail, headers, p.IsMessage()); found || err != nil {
			return found, err
		}
	}
	if len(p.Children) > 0 || !p.isText() {
		return false, nil
	}
	return x.body(p, mail)
}

// isText reports whether the body of a part without children is searched.
func (p *Part) isText() bool { return p.Type == "text" || p.Type == "message" }

// body searches the body of a text part, block by block.
func (x *Matcher) body(p *Part, mail io.ReaderAt) (bool, error) {
	cs := p.charsetIn(mail)
	if !cs.superset {
		return x.decodedBody(p, mail)
	}
	x.startBody(p)
	folds := false // a match may include characters outside ASCII
	for at := p.BodyStart; at < p.End; {
		kept := len(x.window)
		next, ok, err := x.readText(p, cs, mail, at)
		if err != nil {
			return false, err
		}
		if !ok {
			return x.decodedBody(p, mail)
		}
		at = next
		if !x.ascii {
			if !isASCII(x.window) {
				if p.isHTML() && p.Body().Len() <= matchBlock { // all of it is in the window, as UTF-8
					x.window = foldText(x.window[:0], string(x.window))
					return x.found(), nil
				}
				return x.decodedBody(p, mail)
			}
			x.window = x.window[:0] // ASCII text cannot contain this needle
			continue
		}
		folds = folds || x.folds(x.window[kept:])
		lower(x.window[kept:])
		if x.found() {
			return true, nil
		}
	}
	if folds {
		return x.decodedBody(p, mail)
	}
	return false, nil
}

// folds reports whether a match of the ASCII needle may include characters of text outside ASCII. If
// not, the text need not be decoded.
func (x *Matcher) folds(text []byte) bool {
	for text = text[asciiPrefix(text):]; len(text) > 0; text = text[asciiPrefix(text):] {
		r, size := utf8.DecodeRune(text)
		if r == utf8.RuneError {
			return true // perhaps not UTF-8
		}
		text = text[size:]
		var buf [64]byte
		folded := appendFolded(buf[:0], r)
		ascii := func(c byte) bool { return c < utf8.RuneSelf }
		if ascii(folded[0]) && len(folded) > 1 && !slices.ContainsFunc(folded[1:], ascii) {
			// The accent after this letter is not in the needle, so a match can only end here.
			if folded[0] == x.needle[len(x.needle)-1] {
				return true
			}
		} else if bytes.ContainsAny(x.needle, string(folded)) {
			return true
		}
	}
	return false
}

// startBody prepares readBody and readText for the first block of p's body.
func (x *Matcher) startBody(p *Part) {
	x.window, x.breaks = x.window[:0], !p.isHTML()
	x.decoder = transferDecoder{transfer: p.transfer(), blanks: x.decoder.blanks[:0]}
	if p.isHTML() {
		x.source = x.source[:0]
		x.html.reset()
	}
}

// readBody appends the next block of p's body to x.window, with its transfer encoding decoded. It
// returns the offset of the block after it.
func (x *Matcher) readBody(p *Part, mail io.ReaderAt, at int64) (next int64, err error) {
	n := int(min(p.End-at, matchBlock))
	next = at + int64(n)
	if t := x.decoder.transfer; t != base64Transfer && t != quotedPrintable {
		kept := len(x.window)
		x.window = slices.Grow(x.window, n)[:kept+n]
		return next, readAt(mail, x.window[kept:], at)
	}
	x.block = slices.Grow(x.block[:0], n)[:n]
	if err := readAt(mail, x.block, at); err != nil {
		return at, err
	}
	x.window = x.decoder.decode(x.window, x.block)
	if next == p.End {
		x.window = x.decoder.finish(x.window)
	}
	return next, nil
}

// decodedBody searches the body of a text part after decoding its charset.
func (x *Matcher) decodedBody(p *Part, mail io.ReaderAt) (bool, error) {
	r := foldedReader(p.searched(mail))
	x.window, x.breaks = x.window[:0], !p.isHTML()
	for {
		kept := len(x.window)
		x.window = slices.Grow(x.window, matchBlock/4)
		n, err := r.Read(x.window[kept:cap(x.window)])
		x.window = x.window[:kept+n]
		if x.found() {
			return true, nil
		}
		if err == io.EOF {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
}

// found reports whether x.window contains the needle. If not, it keeps only the end of x.window,
// where a match may start.
func (x *Matcher) found() bool {
	if x.phrase {
		x.window = singleSpaces(x.window, x.breaks)
	}
	if bytes.Contains(x.window, x.needle) {
		return true
	}
	tail := min(len(x.window), len(x.needle)-1)
	x.window = x.window[:copy(x.window, x.window[len(x.window)-tail:])]
	return false
}

// readAt fills b, starting at the offset.
func readAt(r io.ReaderAt, b []byte, offset int64) error {
	n, err := r.ReadAt(b, offset)
	switch {
	case n == len(b):
		return nil
	case err == io.EOF:
		return io.ErrUnexpectedEOF
	}
	return err
}
