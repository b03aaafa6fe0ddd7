package message

import (
	"strings"
	"testing"
	"time"
)

func TestDecodeHeader(t *testing.T) {
	for in, want := range map[string]string{
		"folded\r\n value":       "folded value",
		"=?koi8-r?b?8NLJ18XU?=":  "Привет",
		"plain":                  "plain",
		"a =?utf-8?q?=c3=a4?= b": "a ä b",
		"=?utf-8?q?=C3=A4?=  =?utf-8?Q?=c3=a4?=  b":     "ää  b",
		"a =?utf-8?q?=c3=a4?=\t\t\r\n =?utf-8?q?ae?= b": "a äae b",
		"a =?utf-8?q?=c3=a4?=  x  =?utf-8?q?a?=":        "a ä  x  a",
		"=?utf-8?b?w6Qgw6Q=?=":                          "ä ä",
		"=?utf-8?b?w6Qgw6Q?=":                           "ä ä", // without its padding
		"=?iso-8859-1?q?this is some text?=":            "this is some text",
		"=?ISO-8859-1?Q?a_b?=":                          "a b",
		"=?ISO-8859-1*en?q?a=80b?=":                     "a€b",
		`=?"iso-8859-2"?q?=E8?=`:                        "č",
		// Characters split between two words, as many programs write them.
		"=?utf-8?b?w6TD?= =?UTF-8?b?pA==?=":                        "ää",
		"=?utf-8?q?=E2=82?=\r\n =?utf-8?q?=AC?=":                   "€",
		"=?iso-8859-1?q?=E4?= =?utf-8?q?=C3=A4?= =?koi8-r?q?=C1?=": "ääа",
		// No encoded words.
		"a =??q?b?= c":                    "a =??q?b?= c",
		"a =?*en?q?b?= c":                 "a =?*en?q?b?= c",
		"a =?utf-8?x?b?= c":               "a =?utf-8?x?b?= c",
		"a =?utf-8?q?b":                   "a =?utf-8?q?b",
		"a =?utf-8":                       "a =?utf-8",
		"really =? =?utf-8?q?=C3=A4?= ?=": "really =? ä ?=",
		"=?utf-8?q?50=_=4?=":              "50= =4",
		"=?klingon?q?caf=E9?=":            "café",
		"raw \xe4 =?utf-8?q?=C3=A4?=":     "raw ä ä",
		"=?utf-8?q?a=0D=0Ab=00c?=":        "a bc", // one line
	} {
		if got := DecodeHeader(in); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
}

// TestDecodeHeaderTime: the time for decoding a field grows with its length, not with the square of
// its length. The time limit is far above the first, and far below the second.
func TestDecodeHeaderTime(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long under the race detector, and shows nothing there")
	}
	for _, piece := range []string{"=?", "=?a?q?", "=?a?q?b?= ", "?=", " ", "=?utf-7?b?K0FQWS0=?="} {
		start := time.Now()
		DecodeHeader(strings.Repeat(piece, 1<<20/len(piece)))
		appendAddresses(nil, []byte(strings.Repeat(piece, 1<<20/len(piece))))
		if took := time.Since(start); took > time.Minute {
			t.Errorf("%q: %v", piece, took)
		}
	}
}
