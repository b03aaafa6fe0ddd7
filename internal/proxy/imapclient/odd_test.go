package imapclient_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestOddNames checks that a mailbox with an odd name is listed, that the server gets back the name
// as it sent it, and that other mailboxes are not affected.
func TestOddNames(t *testing.T) {
	for sent, want := range map[string]struct{ name, again string }{
		`* LIST () "/" ~backup`:                   {"~backup", `"~backup"`},
		`* LIST () "/" ~{2}` + "\n~x":             {"~x", `"~x"`},
		`* LIST () "/" R&D`:                       {"R\u2060&D", `"R&D"`},
		`* LIST () "/" "R&D/&APw-"`:               {"R\u2060&D/ü", `"R&D/&APw-"`},
		`* LIST () "/" &APw-&APw-`:                {"ü\u2060&APw-", `"&APw-&APw-"`},
		"* LIST () \"/\" \"Entw\u00fcrfe\"":       {"Entw\u2060ürfe", "{9}\nEntw\u00fcrfe"},
		"* LIST () \"/\" Entw\xfcrfe":             {"Entw\u2060\u2060ürfe", "{8}\nEntw\xfcrfe"},
		`* LIST () "/" Sent Items`:                {"Sent Items", `"Sent Items"`},
		`* LIST () "/" Sent  Items ("X" (y))`:     {"Sent  Items", `"Sent  Items"`},
		`* LIST (\HasNoChildren)"/""x"`:           {"x", `"x"`},
		`* LIST () "\" "a\\b"`:                    {`a\b`, `"a\\b"`},
		`* LIST () "\\" "a\\b"`:                   {`a\b`, `"a\\b"`},
		`* LIST () "" x`:                          {"x", `"x"`},
		`* LIST () NIL NIL`:                       {"NIL", `"NIL"`},
		"* LIST () \"/\" From\tSubject":           {"From\u2060\u2060\u2409Subject", "\"From\tSubject\""},
		`* LIST () "/" a&AAk-b`:                   {"a\u2060&AAk-b", `"a&AAk-b"`},
		"* LIST () \"/\" \"\x80 \u2028\"":         {"\u2060\u2060\u2480 \u2060\u2060â\u2060\u2060\u2480\u2060\u2060¨", "{5}\n\x80 \u2028"},
		`* LIST () "/" Sent (old)`:                {"Sent (old)", `"Sent (old)"`},
		`* LIST () "/" a(1){2}b`:                  {"a(1){2}b", "{8}\na(1){2}b"},
		`* LIST () "/" 5" disks`:                  {`5" disks`, `"5\" disks"`},
		`* LIST () "/" "the "old" one"`:           {`the "old" one`, `"the \"old\" one"`},
		`* LIST () "\" "Inbox\Bills"`:             {`Inbox\Bills`, `"Inbox\\Bills"`},
		`* LIST () "/" "c:\"`:                     {`c:\`, `"c:\\"`},
		`* LIST () "/" "c`:                        {"c", `"c"`},
		`* LIST (\Marked "/" x`:                   {"x", `"x"`},
		`* LIST "/" x`:                            {"x", `"x"`},
		`* LIST NIL / x`:                          {"x", `"x"`},
		`* LIST () "/" x (OLDNAME ({1}` + "\ny))": {"x", `"x"`},
		`* LIST () "/"`:                           {},
		`* LIST x`:                                {},
	} {
		steps := []step{{`LIST "" "*"`, "* LIST () \"/\" a\n" + sent + "\n* LIST () \"/\" b\n$ OK\n"}}
		if want.name != "" {
			for line := range strings.SplitSeq(`DELETE `+want.again, "\n") {
				steps = append(steps, step{line, "+ go\n"})
			}
			steps[len(steps)-1].say = "$ OK\n"
		}
		c := dial(t, "", steps...)
		odd := 0
		c.Odd = func(string) { odd++ }
		l := imapclient.List{Patterns: []string{"*"}}
		do(t, c, &l)
		var names []string
		for _, e := range l.Entries {
			names = append(names, e.Name)
		}
		if want.name == "" {
			same(t, sent, names, []string{"a", "b"})
			if c.Skipped() == 0 || l.Unreadable != 1 {
				t.Errorf("%s: was not counted", sent)
			}
			continue
		}
		same(t, sent, names, []string{"a", want.name, "b"})
		do(t, c, &imapclient.Delete{Mailbox: want.name})
		if odd > 0 {
			t.Errorf("%s: counts as odd", sent)
		}
	}
}

// FuzzNames checks that the server gets back each name as it sent it.
func FuzzNames(f *testing.F) {
	for _, s := range []string{"a", "R&D", "&APw-&APw-", "&AGE-", "\xfc&-\xc3\xbc", "&IGA-", "&", "\u2060", "inbox"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		if bytes.ContainsAny(raw, "\r\n\x00") || bytes.EqualFold(raw, []byte("INBOX")) || len(raw) > 1000 || len(raw) == 0 {
			return
		}
		quote := func(b []byte) string {
			return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(string(b)) + `"`
		}
		var got string
		s := play(t, "* OK [CAPABILITY IMAP4rev1 LITERAL+] hi\n")
		s.nc.Tap = func(b []byte) {
			if first, rest, _ := strings.Cut(string(b), "\r\n"); barrier.MatchString(first) {
				s.nc.Send(strings.Fields(first)[0] + " OK\r\n")
				b = []byte(rest)
			}
			switch tag, line, _ := strings.Cut(string(b), " "); {
			case strings.HasPrefix(line, "LIST"):
				s.nc.Send("* LIST () \"/\" " + quote(raw) + "\r\n" + tag + " OK\r\n")
			case got == "" && strings.HasSuffix(line, "}\r\n"):
				got = line
				s.tag = tag
				s.nc.Send("+ go on\r\n")
			case got != "":
				got += string(b)
				s.nc.Send(s.tag + " OK\r\n")
			default:
				got = line
				s.nc.Send(tag + " OK\r\n")
			}
		}
		c := s.dial()
		l := imapclient.List{}
		do(t, c, &l)
		if len(l.Entries) == 0 {
			return // it could not be displayed
		}
		do(t, c, &imapclient.Delete{Mailbox: l.Entries[0].Name})
		if _, literal, ok := strings.Cut(got, "}\r\n"); ok {
			got = `DELETE "` + strings.TrimSuffix(literal, "\r\n") + "\"\r\n"
			if strings.ContainsAny(literal, `"\`) {
				got = "DELETE " + quote([]byte(strings.TrimSuffix(literal, "\r\n"))) + "\r\n"
			}
		}
		if want := "DELETE " + quote(raw) + "\r\n"; got != want {
			t.Errorf("name %q: the server gets %q, want %q", l.Entries[0].Name, got, want)
		}
	})
}

// TestOddResponses checks that a response with invalid syntax costs only its own content, and is
// reported.
func TestOddResponses(t *testing.T) {
	for sent, reported := range map[string]string{
		"":                                     "",
		`OK: everything is fine`:               "OK: everything is fine",
		"\xff\xfe\xfd":                         "\xff\xfe\xfd",
		"x9 OK unknown tag":                    "x9 OK unknown tag",
		"(":                                    "(",
		"* ":                                   "* ",
		`* 1 FETCH UID 1`:                      "* 1 FETCH UID 1",
		`* 1 FETCH (UID 0 FLAGS ())`:           "* 1 FETCH (UID 0 FLAGS ())",
		`* 1 FETCH (ENVELOPE ("a))`:            "* 1 FETCH (ENVELOPE (\"a))",
		`* 1 FETCH (ENVELOPE )) {3}` + "\nabc": "* 1 FETCH (ENVELOPE )) {3}",
		`* NAMESPACE (("" "/"`:                 "",
		`* OK [PERMANENTFLAGS (a`:              "",
		`* OK [UNSEEN] x`:                      "[UNSEEN ]",
		`* OK [MAILBOXID F] x`:                 "[MAILBOXID F]",
		`* OK [HIGHESTMODSEQ -1] x`:            "",
		`* 3 EXISTS more`:                      "",
		`* FLAGS (a]b "c" (d {e})`:             "",
	} {
		c := dial(t, "", step{`EXAMINE "a"`, "* OK [UIDVALIDITY 7] x\n" + sent + "\n* OK [UIDNEXT 9] x\n$ OK\n"})
		got := ""
		c.Odd = func(s string) { got += s }
		s := imapclient.Select{Mailbox: "a", ReadOnly: true}
		do(t, c, &s)
		if s.UIDValidity != 7 || s.UIDNext != 9 || got != reported {
			t.Errorf("%q: %+v, reported %q", sent, s, got)
		}
	}
}

// TestOddFlags checks that odd flags affect neither the others nor their message.
func TestOddFlags(t *testing.T) {
	c := dial(t, "",
		step{`SELECT "a"`, "* FLAGS (\\Seen OIB-Seen-[Gmail]/All a(b \"c d\" \xfc)\n* OK [PERMANENTFLAGS (\\Seen OIB-Seen-[Gmail]/All \\*)] Limited] so\n* OK [UIDVALIDITY 7] x\n$ OK [READ-WRITE] done\n"},
		step{"UID FETCH 1:* (UID FLAGS)", "* 1 FETCH(FLAGS (a] \\Seen b(c %d {3} \"e\") MODSEQ 5 UID 1)\n* 2 FETCH (FLAGS NIL RFC822.SIZE -1 UID 2)\n" +
			"* 3 FETCH (UID 3 FLAGS (x) MODSEQ (18446744073709551615))\n$ OK done\n"})
	s := imapclient.Select{Mailbox: "a"}
	do(t, c, &s)
	same(t, "permanent flags", s.Permanent, []imap.Flag{`\Seen`, "OIB-Seen-[Gmail]/All", `\*`})
	same(t, "flags", s.Flags, []imap.Flag{`\Seen`, "OIB-Seen-[Gmail]/All", "\xfc"})
	var rows []imapclient.Row
	m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(1, 0), Items: "UID FLAGS"})
	for m.Next() {
		rows = append(rows, m.Row())
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	same(t, "messages", rows, []imapclient.Row{
		{Num: 1, UID: 1, ModSeq: 5, Flags: mailbox.NewFlags("a]", imap.FlagSeen), HasFlags: true},
		{Num: 2, UID: 2, HasFlags: true},
		{Num: 3, UID: 3, Flags: mailbox.NewFlags("x"), HasFlags: true},
	})
}
