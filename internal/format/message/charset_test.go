package message

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// Text is decoded correctly for all labels that mail programs write for its charset.
func TestCharsets(t *testing.T) {
	for _, tt := range []struct{ labels, text, want string }{
		{"utf-7 UTF7 unicode-1-1-utf-7 x-unicode-2-0-utf-7 csUnicode11UTF7 cp65000", "Gr+APwA3w-e +- 1+-1 +2D3eAA.", "Grüße + 1+1 😀."},
		{"utf-8 utf8 UTF_8 cp65001 unicode-1-1-utf-8 x-unicode-2-0-utf-8 \"utf-8\" us-ascii ascii ANSI_X3.4-1968", "Gr\xc3\xbc\xc3\x9fe", "Grüße"},
		{"utf-16 ucs-2 iso-10646-ucs-2", "\xff\xfea\x00\xac\x20", "a€"},
		{"utf-16 utf-16be", "\x00a\x20\xac", "a€"},
		{"utf-32", "\x00\x00\x20\xac", "€"},
		{"cp932 CP-932 MS932 windows-31j windows-932 x-sjis sjis Shift_JIS shift-jis shiftjis x-ms-cp932 csShiftJIS ms_kanji", "\x89\xef\x8bc \x87@", "会議 ①"},
		{"euc-jp x-euc-jp eucJP-ms ujis cp51932", "\xb2\xf1\xb5\xc4", "会議"},
		{"iso-2022-jp ISO-2022-JP-2 iso-2022-jp-ms cp50220 cp50221 jis", "\x1b$B2q5D\x1b(B.", "会議."},
		{"ks_c_5601-1987 ks_c_5601 KSC5601 euc-kr cp949 ms949 x-windows-949 UHC korean", "\xc8\xb8\xc0\xc7 \x8c\x63", "회의 똠"},
		{"iso-2022-kr csISO2022KR", "\x1b$)C\x0eH8 @G\x0f ok\n\x0eH8\na", "회 의 ok\n회\na"},
		{"gb2312 GB_2312-80 gbk x-gbk cp936 MS936 windows-936 euc-cn gb18030 chinese", "\xbb\xe1\xd2\xe9 \xe9F", "会议 镕"},
		{"hz-gb-2312 hz", "~{;aRi~}.", "会议."},
		{"big5 big5-hkscs cp950 x-x-big5 windows-950", "\xb7|\xc4\xb3", "會議"},
		{"iso-8859-1 ISO8859_1 iso_8859-1:1987 latin1 latin-1 l1 windows-1252 windows1252 cp1252 win-1252 x-ansi ANSI ' iso-8859-1'", "caf\xe9 \x80", "café €"},
		{"iso-8859-2 iso8859-2 ISO88592 latin2", "\xe8", "č"},
		{"iso-8859-8-i iso-8859-8 iso-8859-8-e windows-1255 hebrew", "\xf9\xec\xe5\xed", "שלום"},
		{"iso-8859-15 latin-9", "\xa4", "€"},
		{"windows-1251 cp1251 CP-1251 win-1251 x-cp1251", "\xcf\xf0\xe8\xe2\xe5\xf2", "Привет"},
		{"koi8-r koi8 cskoi8r cp20866", "\xf0\xd2\xc9\xd7\xc5\xd4", "Привет"},
		{"cp866 ibm866 dos-866", "\x8f\xe0\xa8\xa2\xa5\xe2", "Привет"},
		{"cp850 ibm850 ibm-850", "caf\x82", "café"},
		{"macintosh x-mac-roman x-macroman MacRoman mac", "caf\x8e", "café"},
		{"x-mac-cyrillic x-mac-ukrainian", "\x8f\xf0\xe8\xe2\xe5\xf2", "Привет"},
		{"x-mac-ce x-mac-centraleurroman", "\x8b\xe4", "čš"},
		{"x-mac-greek", "\xe1\xe2", "αβ"},
		{"x-mac-turkish", "\xdb\xdd", "ğı"},
		{"x-mac-croatian", "\xe8\xf0", "čđ"},
		{"x-mac-romanian", "\xbe\xdf", "ăț"},
		{"x-mac-icelandic", "\xdf\xdd", "þð"},
		{"unknown-8bit x-unknown iso-8859-12 cp0 cp99999999999999999999 - x-", "caf\xe9", "café"}, // guessed
	} {
		labels := strings.Fields(tt.labels)
		for i, label := range labels {
			if strings.HasPrefix(label, "'") { // a label with a blank in it
				label = "' " + labels[i+1]
			}
			r := charsetNamed(label).reader(iotest.OneByteReader(strings.NewReader(tt.text)))
			if got, err := io.ReadAll(r); string(got) != tt.want || err != nil {
				t.Errorf("%s: %q, %v, want %q", label, got, err, tt.want)
			}
			if got := charsetNamed(label).text([]byte(tt.text)); got != tt.want {
				t.Errorf("%s: %q in one piece, want %q", label, got, tt.want)
			}
		}
	}
}

// TestCharsetSupersets: SEARCH does not decode ASCII octets in charsets that are marked as
// supersets of ASCII. So decoding must not change these octets.
func TestCharsetSupersets(t *testing.T) {
	labels := []string{"iso-8859-8-i", "utf-7", "iso-2022-jp", "ibm037", "cp1047", "cp1140", "x-user-defined", "hz-gb-2312"}
	for key := range otherCharsets {
		labels = append(labels, key)
	}
	ascii := make([]byte, 128)
	for i := range ascii {
		ascii[i] = byte(i)
	}
	for _, label := range labels {
		if c := charsetNamed(label); c.superset && c.enc != nil {
			if got, _ := io.ReadAll(c.reader(strings.NewReader(string(ascii)))); string(got) != string(ascii) {
				t.Errorf("%s: %q", label, got)
			}
		}
	}
}
