package imapwire

import (
	"reflect"
	"strings"
	"testing"
)

// Invalid commands that real clients send, each with the valid command that it means. Dovecot
// accepts them all.
func TestForgiven(t *testing.T) {
	const message = "{1+}\r\n."
	for _, tt := range []struct{ sent, means string }{
		// Extra spaces, and spaces at the end.
		{"NOOP ", "NOOP"},
		{"SELECT  inbox ", "SELECT inbox"},
		{"LOGIN  joe  secret ", "LOGIN joe secret"},
		{"AUTHENTICATE PLAIN  AGEAYg== ", "AUTHENTICATE PLAIN AGEAYg=="},
		{"AUTHENTICATE PLAIN ", "AUTHENTICATE PLAIN"},
		{"ENABLE  CONDSTORE ", "ENABLE CONDSTORE"},
		{`LIST  ""  * `, `LIST "" *`},
		{`LIST ( SUBSCRIBED ) "" ( * )`, `LIST (SUBSCRIBED) "" (*)`},
		{"STATUS x ( MESSAGES  UNSEEN ) ", "STATUS x (MESSAGES UNSEEN)"},
		{"SELECT x (QRESYNC (1  2 1:3 ))", "SELECT x (QRESYNC (1 2 1:3))"},
		{"FETCH  1  ( FLAGS  UID ) ", "FETCH 1 (FLAGS UID)"},
		{"FETCH 1 BODY[HEADER.FIELDS  ( Subject  From )]", "FETCH 1 BODY[HEADER.FIELDS (Subject From)]"},
		{`STORE 1  +FLAGS  ( \Seen  x ) `, `STORE 1 +FLAGS (\Seen x)`},
		{`STORE 1 +FLAGS \Seen x `, `STORE 1 +FLAGS (\Seen x)`},
		{"UID COPY 1  x ", "UID COPY 1 x"},
		{"SEARCH  ( SEEN  OLD )  UID  1 ", "SEARCH (SEEN OLD) UID 1"},
		{"APPEND  x  (\\Seen )  " + message + " ", "APPEND x (\\Seen) " + message},

		// No space after a string or a list.
		{`LOGIN "joe""secret"`, "LOGIN joe secret"},
		{`LIST ""*`, `LIST "" *`},
		{`STATUS "x"(MESSAGES)`, "STATUS x (MESSAGES)"},
		{"FETCH 1 (FLAGS)(CHANGEDSINCE 5)", "FETCH 1 (FLAGS) (CHANGEDSINCE 5)"},
		{`SEARCH RETURN (ALL)SUBJECT "a"SEEN`, "SEARCH RETURN (ALL) SUBJECT a SEEN"},
		{"APPEND \"x\"(\\Seen)" + message, "APPEND x (\\Seen) " + message},

		// Missing quotes, and quotes where none are allowed.
		{`CREATE a\b`, `CREATE "a\\b"`},
		{"DELETE 100%", `DELETE "100%"`},
		{"RENAME *a* b", `RENAME "*a*" b`},
		{`LOGIN joe p\w%*`, `LOGIN joe "p\\w%*"`},
		{`SEARCH SUBJECT 50%`, `SEARCH SUBJECT "50%"`},
		{`SEARCH KEYWORD "$Forwarded"`, "SEARCH KEYWORD $Forwarded"},
		{"SEARCH UNKEYWORD {5+}\r\n$Junk", "SEARCH UNKEYWORD $Junk"},
		{`SEARCH UID "1:3" LARGER "5"`, "SEARCH UID 1:3 LARGER 5"},
		{`SEARCH KEYWORD \seen`, "SEARCH SEEN"},

		// Dates with one digit: iOS Mail, Outlook for Android, node-imap.
		{`APPEND x "3-Feb-2025 18:28:47 +0000" ` + message, `APPEND x " 3-Feb-2025 18:28:47 +0000" ` + message},
		{`APPEND x " 13-FEB-2025 18:28:47 +0100 " ` + message, `APPEND x "13-Feb-2025 18:28:47 +0100" ` + message},
		{`APPEND x "03-feb-2025 18:28:47 +01:00" ` + message, `APPEND x "03-Feb-2025 18:28:47 +0100" ` + message},
		{`APPEND x "03-Feb-2025 18:28:47" ` + message, `APPEND x "03-Feb-2025 18:28:47 +0000" ` + message},
		{`APPEND x "03-Feb-2025 18:28:47 UTC" ` + message, `APPEND x "03-Feb-2025 18:28:47 +0000" ` + message},
		{`APPEND x "03-Feb-2025 18:28:47 Z" ` + message, `APPEND x "03-Feb-2025 18:28:47 +0000" ` + message},
		{`SEARCH SINCE " 3-Feb-2025"`, "SEARCH SINCE 3-Feb-2025"},
		{`SEARCH SINCE "03-feb-2025"`, "SEARCH SINCE 3-Feb-2025"},
		{"SEARCH SINCE {10+}\r\n3-Feb-2025", "SEARCH SINCE 3-Feb-2025"},

		// Mailbox names in UTF-8: go-imap.
		{`SELECT "Größe"`, `SELECT "Gr&APYA3w-e"`},

		// Numbers.
		{"FETCH 01:007, FLAGS", "FETCH 1:7 FLAGS"},
		{"UID COPY 1,2, x", "UID COPY 1,2 x"},
		{"UID EXPUNGE 5,", "UID EXPUNGE 5"},

		// Empty lists.
		{"SELECT x ()", "SELECT x"},
		{"FETCH 1 FLAGS ()", "FETCH 1 FLAGS"},
		{`STORE 1 () FLAGS x`, `STORE 1 FLAGS x`},
		{"FETCH 1 FLAGS (CHANGEDSINCE 0)", "FETCH 1 (FLAGS MODSEQ)"},

		// Quoted UTF-8 without ENABLE, and other charsets: paperless-ngx, imap_tools, php-imap.
		{`SEARCH CHARSET UTF-8 (SUBJECT "Köln")`, "SEARCH (SUBJECT {5+}\r\nKöln)"},
		{`SEARCH CHARSET UTF8 SUBJECT "Köln"`, "SEARCH SUBJECT {5+}\r\nKöln"},
		{"SEARCH CHARSET ISO-8859-1 SUBJECT \"K\xf6ln\"", "SEARCH SUBJECT {5+}\r\nKöln"},
		{"SEARCH CHARSET koi8-r TEXT {3+}\r\n\xcd\xc9\xd2", "SEARCH TEXT \"мир\""},

		// The fields of ID are only logged.
		{"ID", "ID NIL"},
		{`ID ""`, "ID NIL"},
		{`ID (name x "version")`, `ID ("name" "x" "version" NIL)`},
		{`ID ("` + strings.Repeat("n", 31) + `" "x" "a" "` + strings.Repeat("x", 1025) + `" "os" "b")`, `ID ("os" "b")`},
		{`ID ("a" NIL` + strings.Repeat(` "a" NIL`, 30) + `)`, `ID ("a" NIL` + strings.Repeat(` "a" NIL`, 29) + `)`},
	} {
		want, err := parse(tt.means)
		if err != nil {
			t.Errorf("%q: %v", tt.means, err)
		}
		if got, err := parse(tt.sent); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q\n got %+v, %v\nwant %+v", tt.sent, got, err, want)
		}
	}
}

// Commands that Dovecot accepts, but that are errors here. Some have two meanings. Of the others,
// Dovecot ignores a part, and then does not do what the client has asked for.
func TestNotForgiven(t *testing.T) {
	for _, in := range []string{
		"EXPUNGE 1:3", // Dovecot expunges all messages
		"CLOSE x",
		"SELECT x CONDSTORE",
		"DELETE a b", // the space may belong to the name
		"FETCH 1 FLAGS,UID",
		"FETCH 1 BODY[0]", // before RFC 3501 it meant the header, now it means nothing
		"FETCH 1 BODY[]<5>",
		"STORE 1 FLAGS",
		`STORE 1 FLAGS (\Seen) (x)`,
		`STORE 1 +FLAGS (\Seen) (UNCHANGEDSINCE 5)`,
		`SELECT "a\b"`, // Dovecot reads "ab"
		`LOGIN joe "p\w"`,
		"SEARCH SINCE 31-Feb-2025",
		`APPEND x "31-Feb-2025 18:28:47 +0000" {1+}` + "\r\n.", // Dovecot stores the time of the APPEND instead
		"SEARCH 99999999999",
	} {
		if got, err := parse(in); err == nil {
			t.Errorf("%q: %+v", in, got)
		}
	}
}

// An invalid mailbox name matches no mailbox.
func TestInvalidMailboxNames_RFC3501_5_1_3(t *testing.T) {
	for _, in := range []string{
		`"R&D"`, "&", `"&AOQ"`, `"&Jjo!"`, `"&AGE-"`, `"&AOQ-&AOQ-"`, `"x&2D0-"`, `"ä&"`, "\"\xe4\"",
	} {
		for _, command := range []string{"SELECT ", "LSUB \"\" "} {
			got, err := parse(command + in)
			name := ""
			switch got := got.(type) {
			case Select:
				name = got.Mailbox
			case List:
				name = got.Patterns[0]
			}
			if err != nil || !strings.HasSuffix(name, "\xff") {
				t.Errorf("%s%s: %q, %v", command, in, name, err)
			}
		}
	}
}
