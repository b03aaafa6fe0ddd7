package message

import (
	"io"
	"unicode/utf8"
)

// searched returns the text of a text part that SEARCH searches, as UTF-8.
func (p *Part) searched(mail io.ReaderAt) io.Reader {
	if p.isHTML() {
		return &htmlReader{r: p.Text(mail), in: make([]byte, transferBuffer)}
	}
	return p.Text(mail)
}

// readText appends the next block of p's body to x.window, like readBody. If p is HTML, it appends
// only the text that is searched, in UTF-8. It returns false if the body can only be decoded as a
// whole: then the caller must use [Part.searched].
func (x *Matcher) readText(p *Part, cs charset, mail io.ReaderAt, at int64) (next int64, ok bool, err error) {
	if !p.isHTML() {
		next, err = x.readBody(p, mail, at)
		return next, err == nil, err
	}
	text := x.window
	x.window = x.source
	next, err = x.readBody(p, mail, at)
	x.source, x.window = x.window, text
	if err != nil {
		return at, false, err
	}
	src, last := x.source, next == p.End
	if !last {
		src = src[:lastRuneEnd(src)]
	}
	if !isASCII(src) && (cs.enc != nil || !utf8.Valid(src)) {
		if at > p.BodyStart || !last {
			return at, false, nil
		}
		src = []byte(cs.text(src))
	}
	x.html.text.b = x.window
	x.html.add(src)
	if last {
		x.html.finish()
	} else {
		x.source = x.source[:copy(x.source, x.source[len(src):])]
	}
	x.window = x.html.text.b
	return next, true, nil
}

// lastRuneEnd returns the end of the last complete character of UTF-8 text.
func lastRuneEnd(b []byte) int {
	for i := len(b) - 1; i >= max(0, len(b)-utf8.UTFMax); i-- {
		if utf8.RuneStart(b[i]) {
			if !utf8.FullRune(b[i:]) {
				return i
			}
			break
		}
	}
	return len(b)
}

func (p *Part) isHTML() bool { return p.Type == "text" && p.Subtype == "html" }

// An htmlReader returns the text that a reader of the HTML in r sees, on one line. The values of
// alt, title and href follow, each on a line of its own.
type htmlReader struct {
	r   io.Reader
	in  []byte
	doc htmlText
	at  int // the start of the text in doc not yet returned
	err error
}

func (t *htmlReader) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	for t.at == len(t.doc.text.b) {
		if t.err != nil {
			return 0, t.err
		}
		t.doc.text.b, t.at = t.doc.text.b[:0], 0
		var n int
		n, t.err = t.r.Read(t.in)
		t.doc.add(t.in[:n])
		if t.err == io.EOF {
			t.doc.finish()
		}
	}
	n := copy(b, t.doc.text.b[t.at:])
	t.at += n
	return n, nil
}
