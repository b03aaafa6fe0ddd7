package message

import (
	"io"
	"strings"
)

// DecodeHeader returns a header field's value as UTF-8 on one line: unfolded, with its encoded
// words (RFC 2047) decoded. Raw 8-bit text is read as UTF-8 if it is valid, otherwise as
// windows-1252. Words that cannot be decoded stay as they are.
func DecodeHeader(raw string) string {
	if strings.ContainsAny(raw, "\r\n\x00") {
		raw = string(unfold(make([]byte, 0, len(raw)), []byte(raw)))
	}
	if !strings.Contains(raw, "=?") {
		return guessString(raw)
	}
	var d wordDecoder
	for raw != "" {
		before, word, rest, ok := cutWord(raw)
		if !ok {
			break
		}
		// White space between two encoded words is dropped.
		if d.charset == "" || strings.Trim(before, " \t") != "" {
			d.text(before)
		}
		d.word(word)
		raw = rest
	}
	d.text(raw)
	return d.out.String()
}

// An encodedWord is an encoded word (RFC 2047), split into its pieces.
type encodedWord struct {
	charset string
	base64  bool
	text    string
}

// maxEncodedWord is the longest encoded word recognised. RFC 2047 allows 75 octets, but many mails
// have longer ones.
const maxEncodedWord = 4096

// cutWord cuts s around its first encoded word.
func cutWord(s string) (before string, word encodedWord, rest string, ok bool) {
	for from := 0; ; {
		i := strings.Index(s[from:], "=?")
		if i < 0 {
			return "", encodedWord{}, "", false
		}
		start := from + i
		if word, n := wordAt(s[start:]); n > 0 {
			return s[:start], word, s[start+n:], true
		}
		from = start + 2
	}
}

// wordAt returns the encoded word at the start of s and its length. If s does not start with an
// encoded word, the length is 0.
func wordAt(s string) (encodedWord, int) {
	s = s[:min(len(s), maxEncodedWord)]
	label, rest, _ := strings.Cut(s[2:], "?")
	if len(rest) < 2 || rest[1] != '?' || strings.ContainsAny(label, " \t=") {
		return encodedWord{}, 0
	}
	label, _, _ = strings.Cut(label, "*") // drop the language (RFC 2231)
	encoding := rest[0] | 0x20
	end := strings.Index(rest[2:], "?=")
	if label == "" || encoding != 'b' && encoding != 'q' || end < 0 {
		return encodedWord{}, 0
	}
	text := rest[2 : 2+end]
	return encodedWord{label, encoding == 'b', text}, len(s) - len(rest) + 2 + end + 2
}

// A wordDecoder builds the decoded text of a field. It joins the octets of adjacent encoded words
// before decoding them, because many programs split a character between two words.
type wordDecoder struct {
	out     strings.Builder
	charset string // charset of octets; "" if the last piece was plain text
	octets  []byte
}

func (d *wordDecoder) word(w encodedWord) {
	if !strings.EqualFold(w.charset, d.charset) {
		d.flush()
	}
	d.charset = w.charset
	if w.base64 {
		t := transferDecoder{transfer: base64Transfer}
		d.octets = t.base64(d.octets, []byte(w.text))
		return
	}
	d.octets = appendUnescaped(d.octets, strings.ReplaceAll(w.text, "_", " "), '=')
}

// text adds text outside encoded words.
func (d *wordDecoder) text(s string) {
	d.flush()
	d.charset = ""
	d.out.WriteString(guessString(s))
}

// flush decodes the collected octets.
func (d *wordDecoder) flush() {
	if len(d.octets) == 0 {
		return
	}
	text := charsetNamed(d.charset).text(d.octets)
	if strings.ContainsAny(text, "\r\n\x00") {
		text = strings.Map(func(r rune) rune {
			switch r {
			case '\r', 0:
				return -1
			case '\n':
				return ' '
			}
			return r
		}, text)
	}
	d.out.WriteString(text)
	d.octets = d.octets[:0]
}

// text returns b as UTF-8.
func (c charset) text(b []byte) string {
	if c.enc == nil || c.superset && isASCII(b) {
		return guessString(string(b))
	}
	text, err := io.ReadAll(c.reader(strings.NewReader(string(b))))
	if err != nil { // cannot happen: neither reading memory nor these charsets fail
		return guessString(string(b))
	}
	return string(text)
}
