package message

import (
	"strings"
	"testing"
)

// TestFileNames: TEXT and HEADER find the name of an attachment in every form in which programs
// write names that are long or not ASCII, and a search index gets this text.
func TestFileNames(t *testing.T) {
	for _, tt := range []struct{ form, field, needle string }{
		{"percent", `attachment; filename*=utf-8''R%C3%A9sum%C3%A9%20of%20Ann.pdf`, "résumé of ann.pdf"},
		{"percent, ASCII text", `attachment; filename*=utf-8''R%C3%A9sum%C3%A9%20of%20Ann.pdf`, "of ann.pdf"},
		{"percent, other charset and language", `attachment; filename*=ISO-8859-1'de'%FCber.pdf`, "ÜBER.pdf"},
		{"percent, no charset", `attachment; filename*=%C3%BCber.pdf`, "über.pdf"},
		{"several sections", "attachment;\r\n filename*0=\"minutes of the annual mee\";\r\n filename*1=\"ting.pdf\"", "annual meeting.pdf"},
		{"a character divided between sections", "attachment;\r\n\tfilename*0*=utf-8''Gr%C3;\r\n\tfilename*1*=%BC%C3%9F;\r\n\tfilename*2=\"e 100%20.pdf\"", "grüße 100%20.pdf"},
		{"sections in another order", `attachment; filename*1=ting.pdf; size=5; FileName*0="mee"`, "meeting.pdf"},
		{"blanks around the equals sign", `attachment; filename*0 = "mee"; filename*1 = "ting.pdf"`, "meeting.pdf"},
		{"an encoded word in quotes", `attachment; filename="=?utf-8?B?R3LDvMOfZS5wZGY=?="`, "grüße.pdf"},
		{"encoded words on two lines", "attachment; filename=\"=?iso-8859-1?Q?Gr=FC=DF?=\r\n =?iso-8859-1?Q?e_an_alle.pdf?=\"", "grüße an alle.pdf"},
		{"an encoded word in sections", `attachment; filename*0="=?utf-8?Q?Gr=C3=BC"; filename*1="=C3=9Fe.pdf?="`, "grüße.pdf"},
		{"two names", `attachment; filename*=utf-8''%C3%A4; filename*=utf-8''%C3%B6; filename="x"`, "ö"},
	} {
		for _, mail := range []string{
			"Content-Disposition: " + tt.field + "\r\n\r\nx",
			"Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\nX-Other: x\r\nContent-Disposition: " + tt.field + "\r\n\r\nx\r\n--b--\r\n",
		} {
			m := parse(mail, 0)
			if ok, err := NewMatcher(tt.needle).Text(m, strings.NewReader(mail), true); !ok || err != nil {
				t.Errorf("%s: TEXT finds %v, %v in\n%s", tt.form, ok, err, mail)
			}
			if ok, err := NewMatcher(tt.needle).Text(m, strings.NewReader(mail), false); ok || err != nil {
				t.Errorf("%s: BODY finds %v, %v", tt.form, ok, err)
			}
			if !collect(t, new(SearchedText), m, mail).contains(tt.needle, "content-disposition", InHeader, InPart) {
				t.Errorf("%s: the text for the index lacks the name", tt.form)
			}
		}
		if !NewMatcher(tt.needle).Header([]byte("Content-Disposition: "+tt.field+"\r\n\r\n"), "content-disposition") {
			t.Errorf("%s: HEADER does not find the name", tt.form)
		}
	}
}

// TestHasSections: an asterisk and an equals sign after it may be a form of RFC 2231.
func TestHasSections(t *testing.T) {
	for field, want := range map[string]bool{
		"": false, "*": false, "a=b": false, "5 * 5 = 25": true, "*** x=1": false, "x*=1": true, "* x*12*\r\n =1": true, "x*0 y=": false,
	} {
		if got := hasSections([]byte(field)); got != want {
			t.Errorf("%q: %v", field, got)
		}
	}
}
