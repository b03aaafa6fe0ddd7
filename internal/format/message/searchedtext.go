package message

import (
	"bytes"
	"io"
	"slices"
	"strings"
)

// An Area is a part of a mail. The Area of a text decides which search keys find the text.
type Area uint8

// The areas of a text, with the search keys that search them. The key TEXT searches all areas
// except InEnvelope.
const (
	InEnvelope Area = iota // a member of the ENVELOPE; keys FROM, TO, CC, BCC, SUBJECT
	InHeader               // a field of the mail's own header; key HEADER
	InPart                 // a field of a part's header; only TEXT
	InEmbedded             // a field in the header of an embedded mail; key BODY
	InBody                 // the text of a part; key BODY
)

// A Piece is a piece of text in the form in which Matchers search it: decoded, and in folded case.
type Piece struct {
	Area Area
	// Name is the name of the header field in lower case. It is empty for a line that is not a
	// field, and nil for InBody. For InEnvelope it is the search key, such as "from".
	Name []byte
	Text []byte
	// Continued means that this text continues the text of the previous Piece. This occurs only in
	// long bodies, which are cut between two words if possible.
	Continued bool
}

// A SearchedText calls a function with all text of a mail that Matchers search, so that a search
// index can store this text. It reuses its buffers from mail to mail, so only one goroutine may use
// it at a time. The zero value is ready.
type SearchedText struct {
	do       func(Piece)
	x        Matcher // has the buffers; its needle is not used
	out      []byte
	plain    []byte
	name     []byte
	envelope EnvelopeText
	areas    [InBody + 1]bool
	whole    bool
}

// MaxSearchedHeader is the number of octets of a mail's header in which HEADER searches.
const MaxSearchedHeader = 1 << 20

// Each calls the function do for each Piece of m at one of the areas, or for all Pieces if areas is
// empty. The slices of a Piece are valid until do returns.
//
// If a Matcher finds a needle in an area, each word of the needle (FoldNeedle) is in a Piece of
// this area, or begins in a Piece and continues in the following Pieces with Continued set. If
// whole is false, some text may be missing, because the header or one of its fields is too long or
// malformed. Then an index must treat the mail as a possible match of every search.
//
// Some text is passed twice. Words with accents are also passed without accents, for a
// FuzzyMatcher. All errors come from the reader mail.
func (t *SearchedText) Each(m *Message, mail io.ReaderAt, do func(Piece), areas ...Area) (whole bool, err error) {
	t.do, t.whole = do, m.Root.Header().Len() <= MaxSearchedHeader
	defer func() { t.do = nil }()
	for p := range t.areas {
		t.areas[p] = len(areas) == 0 || slices.Contains(areas, Area(p))
	}
	t.envelope.Reset(m)
	for i, key := range envelopeFields {
		if key == "" || !t.areas[InEnvelope] {
			continue
		}
		t.envelope.read(i)
		t.name = appendLower(t.name[:0], []byte(key))
		t.pass(InEnvelope, t.envelope.members[i].text)
	}
	if err := t.header(InHeader, m.Root.Header(), mail); err != nil {
		return false, err
	}
	err = t.part(&m.Root, mail)
	return t.whole && err == nil, err
}

// FoldNeedle returns the words of a needle, which white space separates, in the form that the text
// of a Piece has. A mail may have a line end or several spaces between them. Every mail contains the
// empty needle, for which FoldNeedle returns no words.
func FoldNeedle(needle string) []string {
	return strings.FieldsFunc(string(foldText(nil, needle)), isSpace)
}

// FoldPhrase returns a text in the form that the text of a Piece has, with single spaces.
func FoldPhrase(text string) string { return strings.Join(FoldNeedle(text), " ") }

// pass passes text in folded case to t.do, and then its plain words (see passPlain).
func (t *SearchedText) pass(area Area, text []byte) {
	t.pieceOf(area, text, false)
	t.passPlain(area, text)
}

// passPlain passes the plain words of text to t.do: words with accents or special letters, spelled
// without them.
func (t *SearchedText) passPlain(area Area, text []byte) {
	t.plain = appendPlainWords(t.plain[:0], text)
	t.pieceOf(area, t.plain, false)
}

func (t *SearchedText) pieceOf(area Area, text []byte, continued bool) {
	if len(text) > 0 {
		t.do(Piece{Area: area, Name: t.name, Text: text, Continued: continued})
	}
}

// part passes the text of p to t.do: its body, or the headers and bodies of its child parts.
func (t *SearchedText) part(p *Part, mail io.ReaderAt) error {
	area := InPart
	if p.IsMessage() {
		area = InEmbedded
	}
	for _, c := range p.Children {
		if err := t.header(area, c.Header(), mail); err != nil {
			return err
		}
		if err := t.part(c, mail); err != nil {
			return err
		}
	}
	if len(p.Children) > 0 || !p.isText() {
		return nil
	}
	return t.body(p, mail)
}

// header passes the fields of a header. It reads them in the same pieces as Matcher.headerRange.
func (t *SearchedText) header(area Area, r Range, mail io.ReaderAt) error {
	if !t.areas[area] {
		return nil
	}
	for at := r.Start; at < r.End; {
		piece, err := t.x.readHeader(mail, at, r.End)
		if err != nil {
			return err
		}
		if at += int64(len(piece)); len(piece) == matchBlock && at < r.End {
			t.whole = false // the field may be cut here, which can change its decoded text
		}
		for len(piece) > 0 {
			field := piece[:fieldLen(piece)]
			piece = piece[len(field):]
			t.field(area, field)
		}
	}
	return nil
}

// field passes a header field.
func (t *SearchedText) field(area Area, field []byte) {
	t.name = appendLower(t.name[:0], fieldName(field))
	if isEncoded(t.name) || bytes.ContainsAny(t.name, `"(;`) {
		t.whole = false // the key HEADER decodes a field without its name, so the result can differ
	}
	t.x.ascii, t.x.window = true, t.x.window[:0]
	t.x.addField(field)
	t.pass(area, t.x.window)
}

// body passes the body of a text part.
func (t *SearchedText) body(p *Part, mail io.ReaderAt) error {
	if !t.areas[InBody] {
		return nil
	}
	t.name = nil
	if cs := p.charsetIn(mail); cs.superset {
		if done, err := t.simpleBody(p, cs, mail); done || err != nil {
			return err
		}
	}
	if err := t.stream(foldedReader(p.searched(mail)), false); err != nil {
		return err
	}
	return t.stream(foldedReader(p.searched(mail)), true)
}

// simpleBody passes the text of a body that is ASCII or short to t.do, and returns true. For any
// other body it returns false. Then the caller must pass the whole text, even if simpleBody has
// passed a part of it.
func (t *SearchedText) simpleBody(p *Part, cs charset, mail io.ReaderAt) (done bool, err error) {
	x := &t.x
	x.startBody(p)
	for at, first := p.BodyStart, true; at < p.End; first = false {
		next, ok, err := x.readText(p, cs, mail, at)
		if !ok || err != nil {
			return false, err
		}
		at = next
		if !isASCII(x.window) {
			if !first || at < p.End {
				return false, nil
			}
			if p.isHTML() {
				cs = charset{} // readText has decoded it
			}
			t.out = foldText(t.out[:0], cs.text(x.window))
			t.pass(InBody, t.out)
			return true, nil
		}
		lower(x.window)
		n := len(x.window)
		if at < p.End {
			n = lastWordEnd(x.window)
		}
		t.pieceOf(InBody, x.window[:n], !first)
		x.window = x.window[:copy(x.window, x.window[n:])]
	}
	return true, nil
}

// stream passes folded text to t.do. If plain is set, it passes only the words that passPlain
// selects.
func (t *SearchedText) stream(r io.Reader, plain bool) error {
	t.out = slices.Grow(t.out[:0], matchBlock)[:matchBlock]
	for kept, continued := 0, false; ; continued = true {
		n, err := io.ReadFull(r, t.out[kept:])
		n += kept
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			return err
		}
		end := n
		if err == nil {
			end = lastWordEnd(t.out[:n])
		}
		if plain {
			t.passPlain(InBody, t.out[:end])
		} else {
			t.pieceOf(InBody, t.out[:end], continued)
		}
		if err != nil {
			return nil
		}
		kept = copy(t.out, t.out[end:n])
	}
}

// lastWordEnd returns the end of the last word of b that is certainly complete: the position after
// the last blank. If b has no blank, it returns len(b).
func lastWordEnd(b []byte) int {
	if i := bytes.LastIndexAny(b, " \n"); i >= 0 {
		return i + 1
	}
	return len(b)
}
