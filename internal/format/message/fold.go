package message

import (
	"encoding/binary"
	"io"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/transform"
	"golang.org/x/text/unicode/norm"
)

// lower converts ASCII letters to lower case, eight octets at a time.
func lower(b []byte) {
	const each = 0x0101010101010101 // times x: x in each octet
	for ; len(b) >= 8; b = b[8:] {
		word := binary.LittleEndian.Uint64(b)
		low := word &^ (0x80 * each)
		// These sums have the highest bit of an octet set if it is at least 'A', or above 'Z'.
		letters := (low + (0x80-'A')*each) &^ (low + (0x7f-'Z')*each) &^ word & (0x80 * each)
		binary.LittleEndian.PutUint64(b, word|letters>>2)
	}
	for i, c := range b {
		if c-'A' < 26 {
			b[i] = c + 'a' - 'A'
		}
	}
}

// foldRune returns the same character for all cases of r.
func foldRune(r rune) rune {
	if r < utf8.RuneSelf {
		if 'A' <= r && r <= 'Z' {
			r += 'a' - 'A'
		}
		return r
	}
	if r < rune(len(foldedRunes)) {
		return rune(foldedRunes[r])
	}
	if caseless(r) {
		return r
	}
	return unicode.ToLower(unicode.ToUpper(r))
}

// foldedRunes has the folded characters of alphabets: Latin, Greek, Cyrillic, Armenian, Hebrew,
// Arabic.
var foldedRunes = func() (t [0x780]uint16) {
	for r := range t {
		t[r] = uint16(unicode.ToLower(unicode.ToUpper(rune(r))))
	}
	return t
}()

// appendFolded appends r in the form in which texts are compared: the collation i;unicode-casemap
// (RFC 5051 §2) puts each character in title case and decomposes it, for example "é" into "E" and an
// accent. The result is then in lower case, so that "fi" is also in a word with the ligature "ﬁ".
func appendFolded(dst []byte, r rune) []byte {
	if r < rune(len(foldedTexts)) {
		return append(dst, foldedTexts[r]...)
	}
	return appendDecomposed(dst, r)
}

// foldedTexts has the results of appendFolded for the alphabets of foldedRunes.
var foldedTexts = func() (t [len(foldedRunes)]string) {
	for r := range t {
		t[r] = string(appendDecomposed(nil, rune(r)))
	}
	return t
}()

// appendDecomposed is appendFolded without the table.
func appendDecomposed(dst []byte, r rune) []byte {
	if 0x3400 <= r && r < 0xa000 || 0xac00 <= r && r < 0xd800 { // Chinese characters and Korean syllables
		return utf8.AppendRune(dst, r)
	}
	var title [utf8.UTFMax]byte
	parts := norm.NFKD.Properties(title[:utf8.EncodeRune(title[:], unicode.ToTitle(r))]).Decomposition()
	if len(parts) == 0 {
		return utf8.AppendRune(dst, foldRune(r))
	}
	for len(parts) > 0 {
		part, size := utf8.DecodeRune(parts)
		dst = utf8.AppendRune(dst, foldRune(part))
		parts = parts[size:]
	}
	return dst
}

// caseless reports whether r is in the large blocks of Chinese, Japanese and Korean, which have no
// case.
func caseless(r rune) bool { return 0x3000 <= r && r < 0xa000 || 0xac00 <= r && r < 0xd800 }

// foldText appends s in the form in which texts are compared (see appendFolded). It composes s (NFC)
// before, so that equal texts have the same form, whichever of their marks comes first.
func foldText(dst []byte, s string) []byte {
	for _, r := range norm.NFC.String(s) {
		dst = appendFolded(dst, r)
	}
	return dst
}

// folding is a Transformer that does the same as appendFolded with UTF-8 text.
type folding struct{ transform.NopResetter }

func (folding) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	for nSrc < len(src) {
		if src[nSrc] < utf8.RuneSelf {
			n := copy(dst[nDst:], src[nSrc:nSrc+asciiPrefix(src[nSrc:])])
			if n == 0 {
				return nDst, nSrc, transform.ErrShortDst
			}
			lower(dst[nDst : nDst+n])
			nDst += n
			nSrc += n
			continue
		}
		if !atEOF && !utf8.FullRune(src[nSrc:]) {
			return nDst, nSrc, transform.ErrShortSrc
		}
		r, size := utf8.DecodeRune(src[nSrc:])
		var buf [64]byte // the longest result has 33 bytes
		folded := appendFolded(buf[:0], r)
		if nDst+len(folded) > len(dst) {
			return nDst, nSrc, transform.ErrShortDst
		}
		nDst += copy(dst[nDst:], folded)
		nSrc += size
	}
	return nDst, nSrc, nil
}

// foldedReader returns the UTF-8 text of r in the form that foldText gives it.
func foldedReader(r io.Reader) io.Reader {
	return transform.NewReader(norm.NFC.Reader(r), folding{})
}
