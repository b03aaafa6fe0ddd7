package message

import (
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/transform"
)

// A utf7Decoder decodes UTF-7, which old versions of Outlook and Exchange write.
type utf7Decoder struct {
	shifted bool // inside base64, which begins with a +
	empty   bool // no base64 has followed the + yet
	bits    uint32
	nbits   uint
	high    rune // the first half of a surrogate pair, or 0
}

func (d *utf7Decoder) Reset() { *d = utf7Decoder{} }

// maxUTF7 is the longest output for one octet: U+FFFD for half a surrogate pair, then a character.
const maxUTF7 = 2 * utf8.UTFMax

// Transform reads octets that are invalid in UTF-7 as windows-1252.
func (d *utf7Decoder) Transform(dst, src []byte, _ bool) (nDst, nSrc int, err error) {
	for _, c := range src {
		if nDst+maxUTF7 > len(dst) {
			return nDst, nSrc, transform.ErrShortDst
		}
		nDst = len(d.octet(dst[:nDst], c))
		nSrc++
	}
	return nDst, nSrc, nil
}

// octet decodes one octet and appends the characters that it completes.
func (d *utf7Decoder) octet(dst []byte, c byte) []byte {
	if !d.shifted {
		if c == '+' {
			*d = utf7Decoder{shifted: true, empty: true}
			return dst
		}
		return utf8.AppendRune(dst, charmap.Windows1252.DecodeByte(c))
	}
	v := base64Values[c]
	if v >= 64 { // end of the base64; a minus here belongs to it
		if d.high != 0 {
			dst = utf8.AppendRune(dst, utf8.RuneError)
		}
		empty := d.empty
		*d = utf7Decoder{}
		switch {
		case c != '-':
			return d.octet(dst, c)
		case empty:
			return append(dst, '+')
		}
		return dst
	}
	d.empty = false
	d.bits = d.bits<<6 | uint32(v)
	d.nbits += 6
	if d.nbits < 16 {
		return dst
	}
	d.nbits -= 16
	return d.unit(dst, rune(d.bits>>d.nbits&0xffff))
}

// unit decodes one unit of UTF-16 and appends the character that it completes.
func (d *utf7Decoder) unit(dst []byte, r rune) []byte {
	high := d.high
	d.high = 0
	if high != 0 {
		if pair := utf16.DecodeRune(high, r); pair != utf8.RuneError {
			return utf8.AppendRune(dst, pair)
		}
		dst = utf8.AppendRune(dst, utf8.RuneError)
	}
	if 0xd800 <= r && r < 0xdc00 {
		d.high = r
		return dst
	}
	return utf8.AppendRune(dst, r) // U+FFFD for a second half without the first
}
