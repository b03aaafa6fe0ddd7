package imapwire

import (
	"errors"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
)

func TestCatenate_RFC4469_5(t *testing.T) {
	message := func(octets string) []appended { return []appended{{Append{Mailbox: "x", Catenate: true}, octets}} }
	runParse(t, []parseTest{
		{"APPEND x CATENATE (TEXT {3+}\r\nabc)", message("abc")},
		{"APPEND x catenate (url \"/a b\" text {1+}\r\n. URL {1+}\r\n/)", message("</a b>.</>")},
		{"APPEND x CATENATE (TEXT ~{1+}\r\n\x00 UTF8 (~{2+}\r\nab) TEXT {0+}\r\n)", message("\x00ab")},
		{"APPEND x CATENATE (URL /a) (y) {1+}\r\nb", []appended{{Append{Mailbox: "x", Catenate: true}, "</a>"}, {Append{Mailbox: "x", Flags: []imap.Flag{"y"}}, "b"}}},
		{"APPEND x {1+}\r\nb CATENATE (URL /a)", []appended{{Append{Mailbox: "x"}, "b"}, {Append{Mailbox: "x", Catenate: true}, "</a>"}}},
		{"UID REPLACE 4 x CATENATE (URL /a)", replaced{uids(4, 4), message("</a>")}},
		{"APPEND x CATENATE ()", nil},
		{"APPEND x CATENATE URL /a", nil},
		{"APPEND x CATENATE (URL /a", nil},
		{"APPEND x CATENATE (URL \"\")", nil},
		{"APPEND x CATENATE (URL)", nil},
		{"APPEND x CATENATE (TEXT \"a\")", nil},
		{"APPEND x CATENATE (UTF8 {1+}\r\na)", nil},
		{"APPEND x CATENATE (UTF8 (~{1+}\r\na", nil},
		{"APPEND x CATENATE (FILE /a)", nil},
		{"APPEND x CATENATE ({1+}\r\na)", nil},
	})
}

func TestURLAuth_RFC4467_9_RFC5524_5(t *testing.T) {
	runParse(t, []parseTest{
		{`GENURLAUTH "imap://a" internal x XSAMPLE`, []URLRequest{{"imap://a", "INTERNAL"}, {"x", "XSAMPLE"}}},
		{`GENURLAUTH`, nil},
		{`GENURLAUTH x`, nil},
		{`GENURLAUTH x INTERNAL y`, nil},
		{`GENURLAUTH` + strings.Repeat(" x y", maxURLs+1), nil},
		{`RESETKEY`, reset{All: true}},
		{`RESETKEY inbox`, reset{Mailbox: "INBOX"}},
		{`RESETKEY "a b" internal XSAMPLE`, reset{Mailbox: "a b", Mechanisms: []string{"INTERNAL", "XSAMPLE"}}},
		{`RESETKEY x (y)`, nil},
		{`URLFETCH "x" y`, []URLFetch{{URL: "x"}, {URL: "y"}}},
		{`URLFETCH (x) ("y" binary BODYPARTSTRUCTURE) (z BODY)`, []URLFetch{{URL: "x"}, {URL: "y", Structure: true, Binary: true}, {URL: "z", Body: true}}},
		{`URLFETCH`, nil},
		{`URLFETCH ()`, nil},
		{`URLFETCH ("" BODY)`, nil},
		{`URLFETCH (x BODY BINARY)`, nil},
		{`URLFETCH (x BODY BODY)`, nil},
		{`URLFETCH (x FLAGS)`, nil},
		{`URLFETCH` + strings.Repeat(" x", maxURLs+1), nil},
	})
}

func TestParseURL_RFC5092_11(t *testing.T) {
	section := func(s imap.FetchItemBodySection) FetchSection {
		s.Peek = true
		return FetchSection{FetchItemBodySection: s}
	}
	whole := section(imap.FetchItemBodySection{})
	for in, want := range map[string]URL{
		"/INBOX/;UID=20":                    {Mailbox: "INBOX", UID: 20, Section: whole},
		";uid=20":                           {UID: 20, Section: whole},
		"/a/b;uidvalidity=3/;uid=4":         {Mailbox: "a/b", UIDValidity: 3, UID: 4, Section: whole},
		"/%E5%8F%B0%E5%8C%97%3b&/;UID=1":    {Mailbox: "台北;&", UID: 1, Section: whole},
		"/a/;UID=1/;SECTION=1.2.mime":       {Mailbox: "a", UID: 1, Section: section(imap.FetchItemBodySection{Part: []int{1, 2}, Specifier: imap.PartSpecifierMIME})},
		"/a/;UID=1/;PARTIAL=5":              {Mailbox: "a", UID: 1, Section: section(imap.FetchItemBodySection{Partial: &imap.SectionPartial{Offset: 5, Size: MaxSectionSize}})},
		"/a/;UID=1/;SECTION=3/;PARTIAL=0.9": {Mailbox: "a", UID: 1, Section: section(imap.FetchItemBodySection{Part: []int{3}, Partial: &imap.SectionPartial{Size: 9}})},
		"/a/;UID=1/;SECTION=HEADER.FIELDS%20(To%20%22Cc%22)": {Mailbox: "a", UID: 1,
			Section: section(imap.FetchItemBodySection{Specifier: imap.PartSpecifierHeader, HeaderFields: []string{"To", "Cc"}})},
		"IMAP://joe;AUTH=*@example.org:143/a/;UID=1": {Absolute: true, User: "joe", Mailbox: "a", UID: 1, Section: whole},
		"imap://joe@example.org@mail/a/;UID=1":       {Absolute: true, User: "joe@example.org", Mailbox: "a", UID: 1, Section: whole},
		"imap://mail/a/;UID=1;URLAUTH=anonymous":     {Absolute: true, Mailbox: "a", UID: 1, Section: whole, Access: "anonymous"},
		"imap://joe@mail/a/;UID=1/;SECTION=1;EXPIRE=2026-12-24t00:20:00z;urlauth=submit+fr%20ed:internal:00ff": {Absolute: true, User: "joe", Mailbox: "a", UID: 1,
			Section: section(imap.FetchItemBodySection{Part: []int{1}}), Expire: time.Date(2026, 12, 24, 0, 20, 0, 0, time.UTC), Access: "submit", AccessUser: "fr ed",
			Mechanism: "internal", Token: "00ff", Rump: "imap://joe@mail/a/;UID=1/;SECTION=1;EXPIRE=2026-12-24t00:20:00z;urlauth=submit+fr%20ed"},
	} {
		if want.Rump == "" {
			want.Rump = in
		}
		if got, err := ParseURL(in); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s\n got %+v, %v\nwant %+v", in, got, err, want)
		}
	}
	for _, in := range []string{
		"", "/", "/INBOX", "INBOX/;UID=1", "/INBOX;UID=1", "//mail/INBOX/;UID=1", "/;UID=1", "/a//b/;UID=1", "/a/../b/;UID=1", "/a/;UID=0", "/a/;UID=*", "/a/;UID=1:2",
		"/a/;UID=4294967296", "/a;UIDVALIDITY=0/;UID=1", "/a/;UID=1/;SECTION=", "/a/;UID=1/;SECTION=MIME", "/a/;UID=1/;SECTION=1]", "/a/;UID=1/;SECTION=HEADER.FIELDS%20({0+}",
		"/a/;UID=1/;PARTIAL=", "/a/;UID=1/;PARTIAL=1.0", "/a/;UID=1/;PARTIAL=-1.5", "/a/;UID=1/;PARTIAL=1.2/;SECTION=1", "/a/;UID=1?TEXT%20x", "/a%/;UID=1", "/%FF/;UID=1", "/a%00/;UID=1",
		"imap:///a/;UID=1", "imap://joe@/a/;UID=1", "imap://mail", "imap://mail/", "http://mail/a/;UID=1", "/a/;UID=1;EXPIRE=tomorrow", "/a/;UID=1;URLAUTH=", "/a/;UID=1;URLAUTH=user+",
		"/a/;UID=1;URLAUTH=everybody", "/a/;UID=1;URLAUTH=authuser+joe", "/a/;UID=1;URLAUTH=authuser:", "/a/;UID=1;URLAUTH=authuser:internal", "/a/;UID=1;URLAUTH=authuser;EXPIRE=2026-12-24T00:20:00Z",
	} {
		if got, err := ParseURL(in); err == nil {
			t.Errorf("%s was accepted: %+v", in, got)
		} else if _, ok := errors.AsType[*SyntaxError](err); !ok {
			t.Errorf("%s: %v is no *SyntaxError", in, err)
		}
	}
}

// FuzzURL checks that each accepted URL names a message, and that its mailbox survives encoding.
func FuzzURL(f *testing.F) {
	for _, s := range []string{
		"/INBOX;UIDVALIDITY=1/;UID=20/;SECTION=1.2.MIME/;PARTIAL=0.9", ";UID=1", "/%E5%8F%B0/;UID=1/;SECTION=HEADER.FIELDS%20(%22To%22)",
		"imap://joe;AUTH=*@mail:143/a/b/;UID=1;EXPIRE=2026-12-24T00:20:00+01:00;URLAUTH=user+fred:INTERNAL:00ff", "/a/;UID=1/;SECTION=HEADER.FIELDS ({0+}",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		u, err := ParseURL(s)
		if err != nil {
			return
		}
		if u.UID == 0 || !strings.HasPrefix(s, u.Rump) || (u.Rump == s) != (u.Mechanism == "") || u.Absolute && u.Mailbox == "" {
			t.Fatalf("%q: %+v", s, u)
		}
		if u.Mailbox == "" {
			return
		}
		again, err := ParseURL("/" + url.PathEscape(u.Mailbox) + "/;UID=1")
		if strings.Trim(u.Mailbox, ".") != "" && (err != nil || again.Mailbox != u.Mailbox) {
			t.Errorf("%q: mailbox %q becomes %q, %v", s, u.Mailbox, again.Mailbox, err)
		}
	})
}
