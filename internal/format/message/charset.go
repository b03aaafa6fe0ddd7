package message

import (
	"encoding/binary"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// isUTF8Name reports whether text of this charset is read as UTF-8, with windows-1252 as fall-back.
// This is also done for US-ASCII and for a missing charset, because many mails with these labels
// have other text.
func isUTF8Name(name string) bool {
	return name == "" || strings.EqualFold(name, "utf-8") || strings.EqualFold(name, "us-ascii") || strings.EqualFold(name, "utf8")
}

// A charset converts text to UTF-8.
type charset struct {
	enc      encoding.Encoding // nil: UTF-8, in which invalid octets are read as windows-1252
	superset bool              // octets below 128 are always the ASCII characters
}

func charsetNamed(name string) charset {
	if isUTF8Name(name) {
		return charset{superset: true}
	}
	enc, ok := LookupCharset(name)
	if !ok || enc == unicode.UTF8 {
		return charset{superset: true}
	}
	superset := false
	switch e := enc.(type) {
	case *charmap.Charmap:
		superset = e != charmap.CodePage037 && e != charmap.CodePage1047 && e != charmap.CodePage1140
	case *readOnlyCharset:
		superset = e.superset
	}
	return charset{enc: enc, superset: superset}
}

// charset returns the charset in the header of the part. See charsetIn for HTML.
func (p *Part) charset() charset { return charsetNamed(p.Param("charset")) }

// reader returns a reader that converts the text of r to UTF-8.
func (c charset) reader(r io.Reader) io.Reader {
	return transform.NewReader(r, c.decoder())
}

func (c charset) decoder() transform.Transformer {
	if c.enc == nil {
		return guess{}
	}
	return c.enc.NewDecoder()
}

// Text returns the part's body as UTF-8, with its transfer encoding and charset decoded. HTML may
// name its charset itself. An unknown
// transfer encoding is read as 8bit. Text in an unknown charset, and invalid octets in UTF-8 or
// US-ASCII, are read as windows-1252.
func (p *Part) Text(mail io.ReaderAt) io.Reader {
	return p.charsetIn(mail).reader(p.octets(mail))
}

// guess is a Transformer that keeps valid UTF-8 and reads all other octets as windows-1252.
type guess struct{ transform.NopResetter }

func (guess) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	for nSrc < len(src) {
		c := src[nSrc]
		if c < utf8.RuneSelf {
			n := copy(dst[nDst:], src[nSrc:nSrc+asciiPrefix(src[nSrc:])])
			if n == 0 {
				return nDst, nSrc, transform.ErrShortDst
			}
			nDst += n
			nSrc += n
			continue
		}
		r, size := utf8.DecodeRune(src[nSrc:])
		if r == utf8.RuneError && size <= 1 {
			if !atEOF && !utf8.FullRune(src[nSrc:]) {
				return nDst, nSrc, transform.ErrShortSrc
			}
			r, size = charmap.Windows1252.DecodeByte(c), 1
		}
		if nDst+utf8.RuneLen(r) > len(dst) {
			return nDst, nSrc, transform.ErrShortDst
		}
		nDst += utf8.EncodeRune(dst[nDst:], r)
		nSrc += size
	}
	return nDst, nSrc, nil
}

// guessString is the same as guess, for a short text.
func guessString(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	s, _, _ = transform.String(guess{}, s) // never fails
	return s
}

func isASCII(b []byte) bool { return asciiPrefix(b) == len(b) }

// asciiPrefix returns the number of ASCII octets at the start of b.
func asciiPrefix(b []byte) int {
	i := 0
	for ; i+8 <= len(b); i += 8 {
		if binary.LittleEndian.Uint64(b[i:])&0x8080808080808080 != 0 {
			break
		}
	}
	for i < len(b) && b[i] < utf8.RuneSelf {
		i++
	}
	return i
}

// octets is like Decoded, but reads an unknown transfer encoding as 8bit.
func (p *Part) octets(mail io.ReaderAt) io.Reader {
	if r, err := p.Decoded(mail); err == nil {
		return r
	}
	return p.Open(mail)
}
