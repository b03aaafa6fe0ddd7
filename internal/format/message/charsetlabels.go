package message

import (
	"strconv"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"
)

// LookupCharset returns the encoding for a charset label of a mail or of SEARCH CHARSET, and false
// if the label is unknown. Some charsets can only be read, such as UTF-7: their encoders leave
// UTF-8 as it is.
func LookupCharset(label string) (encoding.Encoding, bool) {
	label = strings.ToLower(strings.Trim(label, " \t\r\n\"'"))
	if isUTF8Name(label) {
		return unicode.UTF8, true
	}
	key := labelKey(label)
	if enc := otherCharsets[key]; enc != nil {
		return enc, true
	}
	// The index for web pages comes first: mails, too, often say ISO-8859-1 but use windows-1252.
	if enc, err := htmlindex.Get(label); err == nil && enc != encoding.Replacement {
		return enc, true
	}
	if enc, err := ianaindex.MIME.Encoding(label); err == nil && enc != nil {
		return enc, true
	}
	return numberedCharset(key)
}

// labelKey returns only the letters and digits of a lower-case label, without the "x" of
// unregistered labels. Programs write the other characters of a label in different ways.
func labelKey(label string) string {
	label = strings.TrimPrefix(label, "x-")
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' {
			return r
		}
		return -1
	}, label)
}

// numberedCharset finds charsets whose labels consist of a family and a number: cp1251, win-1251,
// iso8859_2.
func numberedCharset(key string) (encoding.Encoding, bool) {
	digits := strings.TrimLeft(key, "abcdefghijklmnopqrstuvwxyz")
	family := key[:len(key)-len(digits)]
	switch family {
	case "cp", "ms", "win", "windows", "windowscp", "ibm", "dos", "codepage", "":
		number, err := strconv.Atoi(digits)
		if enc := codePages[number]; err == nil && enc != nil {
			return enc, true
		}
		if enc, err := htmlindex.Get("windows-" + digits); err == nil {
			return enc, true
		}
		enc, err := ianaindex.MIME.Encoding("ibm" + digits)
		return enc, err == nil && enc != nil
	case "iso", "isoiec":
		if part, ok := strings.CutPrefix(digits, "8859"); ok {
			enc, err := htmlindex.Get("iso-8859-" + part)
			return enc, err == nil && enc != encoding.Replacement
		}
	}
	return nil, false
}

// codePages maps Microsoft's numbers to charsets that x/text does not find by number.
var codePages = map[int]encoding.Encoding{
	858:   charmap.CodePage858,
	932:   japanese.ShiftJIS,
	936:   simplifiedchinese.GBK,
	949:   korean.EUCKR, // including the extra letters of code page 949
	950:   traditionalchinese.Big5,
	10000: charmap.Macintosh,
	10007: charmap.MacintoshCyrillic,
	20127: unicode.UTF8,
	20866: charmap.KOI8R,
	20932: japanese.EUCJP,
	21866: charmap.KOI8U,
	28591: charmap.Windows1252,
	28592: charmap.ISO8859_2,
	28605: charmap.ISO8859_15,
	50220: japanese.ISO2022JP,
	50221: japanese.ISO2022JP,
	50222: japanese.ISO2022JP,
	50225: iso2022KR,
	51932: japanese.EUCJP,
	51936: simplifiedchinese.GBK,
	51949: korean.EUCKR,
	52936: simplifiedchinese.HZGB2312,
	54936: simplifiedchinese.GB18030,
	65000: utf7,
	65001: unicode.UTF8,
}

// otherCharsets maps labels of mail programs, in the form of labelKey, to charsets. x/text does not
// know these labels, or knows them with another meaning than in mail.
var otherCharsets = map[string]encoding.Encoding{
	"ascii":              unicode.UTF8, // the same as us-ascii in isUTF8Name
	"usascii":            unicode.UTF8,
	"ansix341968":        unicode.UTF8,
	"utf7":               utf7,
	"unicode11utf7":      utf7,
	"unicode20utf7":      utf7,
	"csunicode11utf7":    utf7,
	"utf8mb4":            unicode.UTF8,
	"unicode20utf8":      unicode.UTF8,
	"utf16":              utf16BOM, // big-endian if the byte order mark is missing
	"unicode":            utf16BOM,
	"ucs2":               utf16BOM,
	"iso10646ucs2":       utf16BOM,
	"utf32":              utf32.UTF32(utf32.BigEndian, utf32.UseBOM),
	"utf32be":            utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM),
	"utf32le":            utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM),
	"ansi":               charmap.Windows1252,
	"isolatin1":          charmap.Windows1252,
	"latin1":             charmap.Windows1252,
	"westerneuropeaniso": charmap.Windows1252,
	"sjis":               japanese.ShiftJIS,
	"shiftjis":           japanese.ShiftJIS,
	"sjiswin":            japanese.ShiftJIS,
	"mssjis":             japanese.ShiftJIS,
	"mscp932":            japanese.ShiftJIS,
	"eucjp":              japanese.EUCJP,
	"eucjpwin":           japanese.EUCJP,
	"eucjpms":            japanese.EUCJP,
	"ujis":               japanese.EUCJP,
	"jis":                japanese.ISO2022JP,
	"iso2022jp":          japanese.ISO2022JP,
	"iso2022jp1":         japanese.ISO2022JP, // supersets with a few rare letters more
	"iso2022jp2":         japanese.ISO2022JP,
	"iso2022jp3":         japanese.ISO2022JP,
	"iso2022jp2004":      japanese.ISO2022JP,
	"iso2022jpms":        japanese.ISO2022JP,
	"euckr":              korean.EUCKR,
	"uhc":                korean.EUCKR,
	"ksc5601":            korean.EUCKR,
	"ksc56011987":        korean.EUCKR,
	"ksc58611992":        korean.EUCKR,
	"iso2022kr":          iso2022KR,
	"csiso2022kr":        iso2022KR,
	"euccn":              simplifiedchinese.GBK,
	"gb2312":             simplifiedchinese.GBK,
	"gb231280":           simplifiedchinese.GBK,
	"gb18030":            simplifiedchinese.GB18030,
	"hz":                 simplifiedchinese.HZGB2312,
	"big5eten":           traditionalchinese.Big5,
	"macroman":           charmap.Macintosh,
	"mac":                charmap.Macintosh,
	"maccyrillic":        charmap.MacintoshCyrillic,
	"macukrainian":       charmap.MacintoshCyrillic,
	"macce":              macCentralEurope,
	"maccentraleurroman": macCentralEurope,
	"maccentraleurope":   macCentralEurope,
	"maclatin2":          macCentralEurope,
	"macgreek":           macGreek,
	"macturkish":         macTurkish,
	"maccroatian":        macCroatian,
	"macromanian":        macRomanian,
	"macicelandic":       macIcelandic,
}

var (
	utf16BOM  = unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	utf7      = &readOnlyCharset{decoder: func() transform.Transformer { return new(utf7Decoder) }}
	iso2022KR = &readOnlyCharset{decoder: func() transform.Transformer {
		return transform.Chain(new(iso2022KRDecoder), korean.EUCKR.NewDecoder())
	}}
)

// A readOnlyCharset is an obsolete charset that x/text lacks. Text can be decoded, but not encoded.
type readOnlyCharset struct {
	superset bool // octets below 128 are always the ASCII characters
	decoder  func() transform.Transformer
}

// NewDecoder returns a decoder to UTF-8.
func (c *readOnlyCharset) NewDecoder() *encoding.Decoder {
	return &encoding.Decoder{Transformer: c.decoder()}
}

// NewEncoder returns an encoder that leaves UTF-8 as it is.
func (c *readOnlyCharset) NewEncoder() *encoding.Encoder { return encoding.Replacement.NewEncoder() }
