package imapclient_test

import (
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestLogin tests every login method, with literals, challenges and refusals.
func TestLogin(t *testing.T) {
	for name, c := range map[string]struct {
		caps  string
		auth  imapclient.Auth
		steps []step
		code  imap.ResponseCode
		fails bool
	}{
		"LOGIN": {auth: imapclient.PasswordLogin("ada", `a"b\c`), steps: []step{{`LOGIN "ada" "a\"b\\c"`, "$ OK [CAPABILITY IMAP4rev1 IDLE] in\n"}}},
		"LOGIN with a literal": {auth: imapclient.PasswordLogin("ada", "zäh"), steps: []step{
			{`LOGIN "ada" {4}`, "+ go on\n"}, {"zäh", "* CAPABILITY IMAP4rev1 IDLE\n$ OK in\n"}}},
		"LOGIN with a literal, which waits in spite of LITERAL+": {caps: "LITERAL+", auth: imapclient.PasswordLogin("ada", "zäh"), steps: []step{
			{`LOGIN "ada" {4}`, "+ go on\n"}, {"zäh", "$ OK in\n"}, {"CAPABILITY", "* CAPABILITY IMAP4rev1 IDLE\n$ OK done\n"}}},
		"LOGIN whose literal is refused": {auth: imapclient.PasswordLogin("ada", "zäh"), fails: true, steps: []step{
			{`LOGIN "ada" {4}`, "$ BAD no literals\n"}}},
		"LOGIN refused": {auth: imapclient.PasswordLogin("ada", "x"), fails: true, code: imap.ResponseCodeAuthenticationFailed, steps: []step{
			{`LOGIN "ada" "x"`, "$ NO [AUTHENTICATIONFAILED] no\n"}}},
		"PLAIN with an initial response": {caps: "SASL-IR AUTH=PLAIN", auth: imapclient.SASLPlain("bob", "ada", "x"), steps: []step{
			{"AUTHENTICATE PLAIN Ym9iAGFkYQB4", "$ OK [CAPABILITY IMAP4rev1 IDLE] in\n"}}},
		"PLAIN": {caps: "AUTH=PLAIN", auth: imapclient.SASLPlain("", "ada", "x"), steps: []step{
			{"AUTHENTICATE PLAIN", "+ \n"}, {"AGFkYQB4", "$ OK [CAPABILITY IMAP4rev1 IDLE] in\n"}}},
		"password by PLAIN": {caps: "AUTH=PLAIN SASL-IR", auth: imapclient.Password("ada", "x"), steps: []step{
			{"AUTHENTICATE PLAIN AGFkYQB4", "$ OK [CAPABILITY IMAP4rev1 IDLE] in\n"}}},
		"password by LOGIN": {caps: "AUTH=LOGIN", auth: imapclient.Password("ada", "x"), steps: []step{
			{`LOGIN "ada" "x"`, "$ OK [CAPABILITY IMAP4rev1 IDLE] in\n"}}},
		"PLAIN unknown to the server": {auth: imapclient.SASLPlain("", "ada", "x"), fails: true, steps: []step{
			{"AUTHENTICATE PLAIN", "$ NO what\n"}}},
		"XOAUTH2 refused": {caps: "SASL-IR", auth: imapclient.XOAuth2("ada", "tok"), fails: true, steps: []step{
			{"AUTHENTICATE XOAUTH2 dXNlcj1hZGEBYXV0aD1CZWFyZXIgdG9rAQE=", "+ eyJzdGF0dXMiOiI0MDAifQ==\n"},
			{"", "$ NO [AUTHENTICATIONFAILED] expired\n"}}, code: imap.ResponseCodeAuthenticationFailed},
		"OAUTHBEARER refused": {caps: "SASL-IR", auth: imapclient.OAuthBearer("a,b=c", "h", 993, "t"), fails: true, steps: []step{
			{"AUTHENTICATE OAUTHBEARER bixhPWE9MkNiPTNEYywBaG9zdD1oAXBvcnQ9OTkzAWF1dGg9QmVhcmVyIHQBAQ==", "+ e30=\n"},
			{"AQ==", "$ NO no\n"}}},
	} {
		t.Run(name, func(t *testing.T) {
			cn := dial(t, c.caps, c.steps...)
			err := cn.Login(t.Context(), c.auth)
			usable(t, cn)
			if c.fails {
				if _, ok := err.(*imapclient.StatusError); !ok || imapclient.CodeOf(err) != c.code || cn.LoggedIn() {
					t.Errorf("error %v (%T), code %q", err, err, imapclient.CodeOf(err))
				}
				return
			}
			if err != nil || !cn.LoggedIn() || !cn.Caps().Has(imap.CapIdle) {
				t.Errorf("%v, capabilities %v", err, cn.Caps())
			}
		})
	}
}

// TestLoginChallengedForEver checks that endless challenges end the connection.
func TestLoginChallengedForEver(t *testing.T) {
	c := dial(t, "SASL-IR", step{"AUTHENTICATE PLAIN AABh", "+ \n+ \n+ \n+ \n"}, step{"", ""}, step{"", ""})
	ended[*imapclient.ProtocolError](t, c, c.Login(t.Context(), imapclient.SASLPlain("", "", "a")))
}

// TestErrorsHideSecrets checks that a login error does not contain the password.
func TestErrorsHideSecrets(t *testing.T) {
	c := dial(t, "", step{`LOGIN "ada" "hunter2"`, "$ NO no\n"})
	if err := c.Login(t.Context(), imapclient.PasswordLogin("ada", "hunter2")); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("error %v", err)
	}
}

func TestSelect(t *testing.T) {
	s := imapclient.Select{Mailbox: "Entwürfe", Since: &imapclient.Since{UIDValidity: 7, ModSeq: 90, Known: uids(1, 4, 9, 9)}}
	c := dial(t, "QRESYNC", step{"ENABLE QRESYNC", "* ENABLED QRESYNC\n$ OK on\n"},
		step{`SELECT "Entw&APw-rfe" (QRESYNC (7 90 1:4,9))`, `* 99 EXISTS
* OK [CLOSED] the other one
* FLAGS (\Seen $Junk)
* OK [PERMANENTFLAGS (\Seen \*)] these
* 3 EXISTS
* 1 RECENT
* OK [UNSEEN 2] first
* OK [UIDVALIDITY 7] valid
* OK [UIDNEXT 12] next
* OK [HIGHESTMODSEQ 98] highest
* OK [MAILBOXID (F1)] id
* VANISHED (EARLIER) 4,2:3
* 1 FETCH (UID 9 FLAGS (\Seen $Junk \Recent $Forwarded) MODSEQ (95))
* 2 FETCH (FLAGS () UID 11 MODSEQ (98))
$ OK [READ-ONLY] done
`})
	do(t, c, &imapclient.Enable{Caps: []imap.Cap{imap.CapQResync}}, &s)
	if !c.QResync() {
		t.Error("QRESYNC is not enabled")
	}
	want := imapclient.Select{Mailbox: s.Mailbox, Since: s.Since, Exists: 3, Recent: 1, FirstUnseen: 2, UIDValidity: 7, UIDNext: 12,
		HighestModSeq: 98, MailboxID: "F1", ServerReadOnly: true, Flags: []imap.Flag{`\Seen`, "$Junk"}, Permanent: []imap.Flag{`\Seen`, `\*`},
		Vanished: uids(2, 4), Changed: []imapclient.Row{
			{Num: 1, UID: 9, ModSeq: 95, Flags: mailbox.NewFlags(`\Seen`, "$Junk", "$Forwarded"), HasFlags: true},
			{Num: 2, UID: 11, ModSeq: 98, HasFlags: true}}}
	want.Code, want.Text = "READ-ONLY", "done"
	same(t, "select", s, want)
	same(t, "selected", c.Selected(), imapclient.Selected{Name: "Entwürfe", UIDValidity: 7})
}

// TestRev2WithoutItsExtensions: Exchange Online announces IMAP4rev2, but lacks ESEARCH.
func TestRev2WithoutItsExtensions(t *testing.T) {
	c := dial(t, "IMAP4rev2 MOVE UIDPLUS", step{"UID SEARCH ALL", "* SEARCH 1\n$ OK\n"})
	do(t, c, &imapclient.Search{Key: imapwire.SearchAnd{}})
}

// TestRefusedESearchIsRemembered: after one BAD, searches go without RETURN at once.
func TestRefusedESearchIsRemembered(t *testing.T) {
	plain := step{"UID SEARCH ALL", "* SEARCH 1\n$ OK\n"}
	c := dial(t, "ESEARCH", step{`SELECT "a"`, "* 1 EXISTS\n* OK [UIDVALIDITY 7] valid\n$ OK\n"},
		step{"UID SEARCH RETURN (ALL) ALL", "$ BAD Command Argument Error. 11\n"}, plain, plain)
	do(t, c, &imapclient.Select{Mailbox: "a"})
	do(t, c, &imapclient.Search{Key: imapwire.SearchAnd{}})
	do(t, c, &imapclient.Search{Key: imapwire.SearchAnd{}})
}

// TestChangesBeforeClosed: Stalwart sends the changes of a mailbox before CLOSED. They count if that
// mailbox was already selected. Otherwise they may be those of the previous mailbox.
func TestChangesBeforeClosed(t *testing.T) {
	const answer = `* VANISHED (EARLIER) 4
* 1 FETCH (UID 9 FLAGS () MODSEQ (95))
* OK [CLOSED] closed
* 1 EXISTS
* OK [UIDVALIDITY 7] valid
* OK [HIGHESTMODSEQ 98] highest
$ OK done
`
	for previous, count := range map[string]bool{"a": true, "other": false} {
		c := dial(t, "ENABLE QRESYNC", step{"ENABLE QRESYNC", "* ENABLED QRESYNC\n$ OK\n"},
			step{`SELECT "` + previous + `"`, "* 2 EXISTS\n* OK [UIDVALIDITY 7] valid\n$ OK\n"},
			step{`SELECT "a" (QRESYNC (7 90))`, answer})
		do(t, c, &imapclient.Enable{Caps: []imap.Cap{imap.CapQResync}}, &imapclient.Select{Mailbox: previous})
		s := imapclient.Select{Mailbox: "a", Since: &imapclient.Since{UIDValidity: 7, ModSeq: 90}}
		do(t, c, &s)
		if (len(s.Changed) == 1) != count || s.Vanished.Contains(4) != count || s.Truncated == count {
			t.Errorf("after %q: %+v", previous, s)
		}
	}
}

// TestUpdatesDuringSelect checks that changes made during SELECT are passed to Updates. The server
// reports them at the end of its answer.
func TestUpdatesDuringSelect(t *testing.T) {
	var news []imapclient.Update
	s := imapclient.Select{Mailbox: "a", ReadOnly: true, Since: &imapclient.Since{UIDValidity: 7, ModSeq: 90}}
	c := dial(t, "ENABLE QRESYNC", step{"ENABLE QRESYNC", "* ENABLED QRESYNC\n$ OK\n"}, step{`EXAMINE "a" (QRESYNC (7 90))`, `* 9 EXISTS
* OK [CLOSED] the other one
* 2 EXISTS
* OK [UIDVALIDITY 7] valid
* OK [HIGHESTMODSEQ 98] highest
* 1 FETCH (UID 9 FLAGS () MODSEQ (95))
* 2 EXISTS
* 2 FETCH (UID 11 FLAGS () MODSEQ (99))
* VANISHED 9
* 3 EXISTS
$ OK [READ-ONLY] done
`})
	c.Updates = func(u imapclient.Update) { news = append(news, u) }
	do(t, c, &imapclient.Enable{Caps: []imap.Cap{imap.CapQResync}}, &s)
	if len(s.Changed) != 2 || s.Changed[0].UID != 9 || s.Exists != 3 {
		t.Errorf("answer %+v", s)
	}
	if len(news) != 3 || news[0].Row.UID != 11 || news[1].Kind != imapclient.Vanished || news[2].Num != 3 {
		t.Errorf("updates %+v", news)
	}
}

// TestSelectFails checks that no mailbox is selected after a failed SELECT.
func TestSelectFails(t *testing.T) {
	c := dial(t, "", step{`SELECT "INBOX"`, "* 1 EXISTS\n* OK [UIDVALIDITY 3] v\n$ OK in\n"},
		step{`EXAMINE "x"`, "$ NO [NONEXISTENT] what\n"}, step{"UID SEARCH ALL", "$ BAD no mailbox\n"})
	do(t, c, &imapclient.Select{Mailbox: "INBOX"})
	bad, after := &imapclient.Select{Mailbox: "x", ReadOnly: true}, &imapclient.Search{Key: imapwire.SearchAnd{}}
	err := c.Do(t.Context(), bad, after)
	usable(t, c)
	if err != bad.Err || imapclient.CodeOf(err) != imap.ResponseCodeNonExistent || imapclient.CodeOf(after.Err) != "" || after.Err == nil {
		t.Errorf("%v, %v, %v", err, bad.Err, after.Err)
	}
	same(t, "selected", c.Selected(), imapclient.Selected{})
}

func TestList(t *testing.T) {
	c := dial(t, "LIST-EXTENDED", step{`LIST (SUBSCRIBED) "" ("*" "&APw-") RETURN (SPECIAL-USE STATUS (MESSAGES UIDNEXT SIZE MAILBOXID))`,
		`* LIST (\HasNoChildren \Sent) "/" "Gesendet &- mehr"
* STATUS "Gesendet &- mehr" (MESSAGES 3 UIDNEXT 9 SIZE 5000000000 MAILBOXID (F2))
* LIST (\Noselect) NIL &APw- ("CHILDINFO" ("SUBSCRIBED"))
* LIST () "." {5}
inbox
* LIST () "/" "schlecht &kein base64-"
* LIST () "/" "\"a\\b"
* STATUS other (MESSAGES 1)
$ OK done
`})
	l := imapclient.List{Patterns: []string{"*", "ü"}, Select: []string{"SUBSCRIBED"}, Return: []string{"SPECIAL-USE"},
		Status: imapclient.StatusMessages | imapclient.StatusUIDNext | imapclient.StatusSize | imapclient.StatusMailboxID}
	do(t, c, &l)
	if len(l.Entries) != 5 || l.Entries[0].Status == nil || c.Skipped() != 0 {
		t.Fatalf("%+v, %d skipped", l.Entries, c.Skipped())
	}
	same(t, "status", *l.Entries[0].Status, imapclient.StatusData{Has: l.Status, Messages: 3, UIDNext: 9, Size: 5e9, MailboxID: "F2"})
	l.Entries[0].Status = nil
	same(t, "entries", l.Entries, []imapclient.Entry{
		{Name: "Gesendet & mehr", Delimiter: "/", Attrs: []imap.MailboxAttr{`\HasNoChildren`, `\Sent`}},
		{Name: "ü", Attrs: []imap.MailboxAttr{`\Noselect`}},
		{Name: "INBOX", Delimiter: "."},
		{Name: "schlecht \u2060&kein base64-", Delimiter: "/"},
		{Name: `"a\b`, Delimiter: "/"},
	})
}

func TestLSub(t *testing.T) {
	c := dial(t, "", step{`LSUB "" "*"`, "* LSUB () \"/\" a\n* LIST () \"/\" b\n$ OK done\n"})
	l := imapclient.List{LSub: true, Patterns: []string{"*"}}
	do(t, c, &l)
	same(t, "entries", l.Entries, []imapclient.Entry{{Name: "a", Delimiter: "/"}})
}

// TestNamesInUTF8 checks that names are sent in plain UTF-8 after ENABLE UTF8=ACCEPT.
func TestNamesInUTF8(t *testing.T) {
	c := dial(t, "ENABLE", step{"ENABLE UTF8=ACCEPT", "* ENABLED UTF8=ACCEPT\n$ OK on\n"},
		step{`STATUS "ü" (MESSAGES)`, "* STATUS \"ü\" (MESSAGES 4 FUTURE (a (b)) UNSEEN 1)\n$ OK done\n"})
	do(t, c, &imapclient.Enable{Caps: []imap.Cap{imap.CapUTF8Accept}})
	s := imapclient.Status{Mailbox: "ü", Items: imapclient.StatusMessages}
	do(t, c, &s)
	same(t, "status", s.Data, imapclient.StatusData{Has: imapclient.StatusMessages | imapclient.StatusUnseen, Messages: 4, Unseen: 1})
}

func TestSearch(t *testing.T) {
	date := time.Date(2024, 2, 3, 0, 0, 0, 0, time.UTC)
	for want, key := range map[string]imapwire.SearchKey{
		"ALL":                     imapwire.SearchAnd{},
		"NOT ALL":                 imapwire.SearchSet{Set: imap.UIDSet{}},
		"UID 1:3,5:* SEEN":        imapwire.SearchAnd{imapwire.SearchSet{Set: uids(1, 3, 5, 0)}, imapwire.SearchFlag(`\Seen`)},
		"NOT (DELETED KEYWORD x)": imapwire.SearchNot{Key: imapwire.SearchAnd{imapwire.SearchFlag(`\Deleted`), imapwire.SearchFlag("x")}},
		`OR TEXT "a" OR BODY "b" HEADER "Subject" "c"`: imapwire.SearchOr{imapwire.SearchText{In: imapwire.InText, Text: "a"},
			imapwire.SearchText{In: imapwire.InBody, Text: "b"}, imapwire.SearchText{In: imapwire.InHeader, Field: "Subject", Text: "c"}},
		"SENTSINCE 3-Feb-2024": imapwire.SearchDate{Of: imapwire.DateSent, When: imapwire.Since, Date: date},
		"BEFORE 3-Feb-2024":    imapwire.SearchDate{When: imapwire.Before, Date: date},
		"SMALLER 0":            imapwire.SearchSize{},
		"MODSEQ 7":             imapwire.SearchModSeq{ModSeq: 7},
		"OLDER 5":              imapwire.SearchAge{Older: true, Seconds: 5},
		"YOUNGER 6":            imapwire.SearchAge{Seconds: 6},
		"SAVEDON 3-Feb-2024":   imapwire.SearchSaved{When: imapwire.On, Date: date},
		"SAVEDATESUPPORTED":    imapwire.SearchSaveDates{},
		"EMAILID Mx":           imapwire.SearchObjectID{ID: "Mx"},
		"NOT THREADID Tx":      imapwire.SearchNot{Key: imapwire.SearchObjectID{Thread: true, ID: "Tx"}},
	} {
		c := dial(t, "", step{"UID SEARCH " + want, "* SEARCH 7 8 2 9 9 (MODSEQ 12) \n$ OK done\n"})
		s := imapclient.Search{Key: key}
		do(t, c, &s)
		same(t, "UIDs", s.UIDs, uids(2, 2, 7, 9))
		if s.ModSeq != 12 {
			t.Errorf("mod-sequence %d", s.ModSeq)
		}
	}
}

func TestSearchCharset(t *testing.T) {
	c := dial(t, "LITERAL-", step{"UID SEARCH CHARSET UTF-8 TEXT {2}", "+ go on\n"}, step{"ü", "* SEARCH\n$ OK none\n"})
	s := imapclient.Search{Key: imapwire.SearchText{In: imapwire.InText, Text: "ü"}}
	do(t, c, &s)
	same(t, "UIDs", s.UIDs, uids())
}

func TestESearch(t *testing.T) {
	c := dial(t, "ESEARCH", step{"UID SEARCH RETURN (ALL) ALL", "* ESEARCH (TAG \"$\") UID COUNT 9 ALL 20,1:3,5 MODSEQ 8 MORE (x \"y)\")\n$ OK done\n"},
		step{"UID SEARCH RETURN (ALL) ALL", "* ESEARCH (TAG \"$\") UID\n$ OK done\n"})
	s, none := imapclient.Search{Key: imapwire.SearchAnd{}}, imapclient.Search{Key: imapwire.SearchAnd{}}
	do(t, c, &s, &none)
	same(t, "UIDs", s.UIDs, uids(1, 3, 5, 5, 20, 20))
	same(t, "none", none.UIDs, uids())
}

// TestSearchResponses checks that a search may have any number of SEARCH responses. They contain no
// tag, so the next search must wait.
func TestSearchResponses(t *testing.T) {
	c := dial(t, "", step{"UID SEARCH ALL", "* SEARCH 4\n* SEARCH 1 2 \n$ OK\n"}, step{"UID SEARCH DELETED", "$ OK\n"},
		step{"UID SEARCH SEEN", "* SEARCH 0\n* SEARCH 2\n$ OK\n"})
	all, deleted, seen := imapclient.Search{Key: imapwire.SearchAnd{}}, imapclient.Search{Key: imapwire.SearchFlag(imap.FlagDeleted)}, imapclient.Search{Key: imapwire.SearchFlag(imap.FlagSeen)}
	do(t, c, &all, &deleted, &seen)
	same(t, "found", []imap.UIDSet{all.UIDs, deleted.UIDs, seen.UIDs}, []imap.UIDSet{uids(1, 2, 4, 4), nil, uids(2, 2)})

	c = dial(t, "", step{"UID SEARCH ALL", "* SEARCH 1\n\x00"}) // a second command would fail the test
	ended[*imapclient.NetworkError](t, c, c.Do(t.Context(), &imapclient.Search{Key: imapwire.SearchAnd{}}, &imapclient.Search{Key: imapwire.SearchAnd{}}))
}

// TestReordered checks that replies may arrive in another order than the commands. Dovecot sends
// them in this way if several commands arrive together.
func TestReordered(t *testing.T) {
	s := play(t, "* OK [CAPABILITY IMAP4rev1 ESEARCH] hi\n", step{"UID STORE 1 FLAGS ()", ""}, step{"UID SEARCH RETURN (ALL) ALL", ""},
		step{"UID SEARCH RETURN (ALL) SEEN", `* ESEARCH (TAG "s2") UID ALL 1:2
* ESEARCH (TAG "s3") UID ALL 2
* 1 FETCH (UID 1 FLAGS ())
s1 OK stored
s3 OK found
s2 OK found
`})
	c := s.dial()
	store, all, seen := imapclient.Store{UIDs: uids(1, 1)}, imapclient.Search{Key: imapwire.SearchAnd{}}, imapclient.Search{Key: imapwire.SearchFlag(imap.FlagSeen)}
	do(t, c, &store, &all, &seen)
	same(t, "found", []imap.UIDSet{all.UIDs, seen.UIDs}, []imap.UIDSet{uids(1, 2), uids(2, 2)})
	if len(store.Rows) != 1 || c.Skipped() != 0 {
		t.Errorf("%+v, %d skipped", store, c.Skipped())
	}
}

func TestStore(t *testing.T) {
	since := mailbox.ModSeq(12)
	c := dial(t, "", step{`UID STORE 1:2 (UNCHANGEDSINCE 12) +FLAGS.SILENT (\Seen x)`, "* 4 EXISTS\n* 2 FETCH (UID 2 MODSEQ (13))\n$ OK [MODIFIED 1] some\n"},
		step{`UID STORE 9 FLAGS ()`, "$ NO [MODIFIED 9] none\n"})
	var seen []imapclient.Update
	c.Updates = func(u imapclient.Update) { seen = append(seen, u) }
	s := imapclient.Store{UIDs: uids(1, 2), Op: imap.StoreFlagsAdd, Silent: true, Flags: []imap.Flag{`\Seen`, "x"}, UnchangedSince: &since}
	do(t, c, &s)
	same(t, "modified", s.Modified, uids(1, 1))
	same(t, "rows", s.Rows, []imapclient.Row{{Num: 2, UID: 2, ModSeq: 13}})
	same(t, "updates", seen, []imapclient.Update{{Kind: imapclient.Exists, Num: 4}})
	s = imapclient.Store{UIDs: uids(9, 9)}
	if err := c.Do(t.Context(), &s); err == nil || len(s.Modified) != 1 {
		t.Errorf("%v, modified %v", err, s.Modified)
	}
	usable(t, c)
}

func TestCopyMoveExpunge(t *testing.T) {
	c := dial(t, "MOVE UIDPLUS", step{`UID COPY 1:3 "x"`, "$ OK [COPYUID 7 3,1:2 11:12,10] copied\n"},
		step{`UID MOVE 4 "x"`, "* OK [COPYUID 7 4 13] moved\n* 4 EXPUNGE\n$ OK done\n"},
		step{"UID EXPUNGE 5", "* VANISHED 5\n$ OK done\n"}, step{"EXPUNGE", "$ OK done\n"},
		step{`UID COPY 99 "x"`, "$ OK [COPYUID 7  ] nothing\n"})
	var seen []imapclient.Update
	c.Updates = func(u imapclient.Update) { seen = append(seen, u) }
	a, b := imapclient.Copy{UIDs: uids(1, 3), Mailbox: "x"}, imapclient.Copy{UIDs: uids(4, 4), Mailbox: "x", Move: true}
	none := imapclient.Copy{UIDs: uids(99, 99), Mailbox: "x"}
	do(t, c, &a, &b, &imapclient.Expunge{UIDs: uids(5, 5)}, &imapclient.Expunge{}, &none)
	same(t, "copy", []imap.UIDSet{a.Source, a.Dest}, []imap.UIDSet{uids(3, 3, 1, 2), uids(11, 12, 10, 10)})
	same(t, "move", []imap.UIDSet{b.Source, b.Dest}, []imap.UIDSet{uids(4, 4), uids(13, 13)})
	same(t, "updates", seen, []imapclient.Update{{Kind: imapclient.Expunged, Num: 4}, {Kind: imapclient.Vanished, UIDs: uids(5, 5)}})
}

func TestAppend(t *testing.T) {
	date := time.Date(2024, 2, 3, 4, 5, 6, 0, time.FixedZone("", 3600))
	c := dial(t, "MULTIAPPEND", step{`APPEND "x" (\Seen) " 3-Feb-2024 04:05:06 +0100" {5}`, "+ go\n"},
		step{"hello {3}", "+ go\n"}, step{"abc", "$ OK [APPENDUID 7 20:21] in\n"})
	a := imapclient.Append{Mailbox: "x", Messages: []imapclient.Message{
		{Flags: []imap.Flag{`\Seen`}, Received: date, Size: 5, Body: strings.NewReader("hello")},
		{Size: 3, Body: strings.NewReader("abc")}}}
	do(t, c, &a)
	same(t, "UIDs", a.UIDs, uids(20, 21))
}

// TestAppendRefused checks that a refused message is neither read nor sent.
func TestAppendRefused(t *testing.T) {
	c := dial(t, "", step{`APPEND "x" {5}`, "$ NO [TRYCREATE] no such mailbox\n"}, step{"NOOP", "$ OK\n"})
	body := strings.NewReader("hello")
	err := c.Do(t.Context(), &imapclient.Append{Mailbox: "x", Messages: []imapclient.Message{{Size: 5, Body: body}}}, &imapclient.Noop{})
	if imapclient.CodeOf(err) != imap.ResponseCodeTryCreate || body.Len() != 5 {
		t.Errorf("%v, %d octets left", err, body.Len())
	}
	usable(t, c)
}

// TestCyrusAppend checks that Cyrus gets a message only after its permission. If Cyrus refused a
// message that follows immediately, it would execute its lines as commands.
func TestCyrusAppend(t *testing.T) {
	s := play(t, "* OK [CAPABILITY IMAP4rev1 LITERAL+] localhost Cyrus IMAP 3.6.1 server ready\n",
		step{`APPEND "x" {17}`, "$ NO System I/O error\n"}, step{"NOOP", "$ OK\n"})
	c, err := s.dialer().Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	err = c.Do(t.Context(), &imapclient.Append{Mailbox: "x", Messages: []imapclient.Message{{Size: 17, Body: strings.NewReader("a DELETE Work\r\n\r\n")}}})
	if err == nil || imapclient.IgnoreRefusal(err) != nil {
		t.Error(err)
	}
	do(t, c, &imapclient.Noop{})
}

// TestAppendTooShort checks that a message shorter than announced ends the connection, because the
// server would wait for the rest. A small message is sent together with its command, so here the
// server gets neither of them.
func TestAppendTooShort(t *testing.T) {
	for size, steps := range map[int64][]step{6: nil, 60_000: {{`APPEND "x" {60000+}`, ""}}} {
		c := dial(t, "LITERAL+", steps...)
		err := c.Do(t.Context(), &imapclient.Append{Mailbox: "x", Messages: []imapclient.Message{{Size: size, Body: strings.NewReader("hello"), NonSync: true}}})
		ended[*imapclient.NetworkError](t, c, err)
	}
}

func TestQuotaIDNamespace(t *testing.T) {
	c := dial(t, "", step{`GETQUOTAROOT "INBOX"`, "* QUOTAROOT INBOX \"\" {3}\nabc\n* QUOTA \"\" (storage 10 512 MESSAGE 1 5)\n* QUOTA \"abc\"\n$ OK done\n"},
		step{`ID ("name" "Starling")`, "* ID (\"name\" \"Other\" \"version\" NIL)\n$ OK done\n"},
		step{"ID NIL", "* ID NIL\n$ OK done\n"},
		step{"NAMESPACE", "* NAMESPACE ((\"INBOX.\" \".\") (\"&APw-/\" \"/\" \"X-P\" (\"a\"))) NIL ((\"\" NIL))\n$ OK done\n"})
	q, id, ns := imapclient.Quota{Mailbox: "INBOX"}, imapclient.ID{Fields: [][2]string{{"name", "Starling"}}}, imapclient.Namespace{}
	do(t, c, &q, &id, &imapclient.ID{}, &ns)
	same(t, "quota", q.Roots, []imapclient.QuotaRoot{{Name: "", Resources: []imapclient.Resource{{"STORAGE", 10, 512}, {"MESSAGE", 1, 5}}}})
	same(t, "id", id.Server, [][2]string{{"name", "Other"}, {"version", ""}})
	same(t, "namespace", []any{ns.Personal, ns.Other, ns.Shared}, []any{[]imapclient.Prefix{{"INBOX.", "."}, {"ü/", "/"}}, []imapclient.Prefix(nil), []imapclient.Prefix{{"", ""}}})
}

func TestMailboxes(t *testing.T) {
	c := dial(t, "", step{`CREATE "a" (USE (\Sent))`, "$ OK [MAILBOXID (F9)] made\n"}, step{`RENAME "a" "b"`, "$ OK\n"},
		step{`SUBSCRIBE "b"`, "$ OK \n"}, step{`UNSUBSCRIBE "b"`, "$ OK x\n"}, step{`DELETE "b"`, "$ NO [INUSE]\n"}, step{"UNSELECT", "$ OK x\n"})
	made, del := imapclient.Create{Mailbox: "a", Use: []imap.MailboxAttr{imap.MailboxAttrSent}}, imapclient.Delete{Mailbox: "b"}
	err := c.Do(t.Context(), &made, &imapclient.Rename{From: "a", To: "b"}, &imapclient.Subscribe{Mailbox: "b"}, &imapclient.Subscribe{Mailbox: "b", Off: true}, &del, &imapclient.Unselect{})
	if err != del.Err || imapclient.CodeOf(err) != imap.ResponseCodeInUse || made.MailboxID != "F9" {
		t.Errorf("%v, %+v", err, made)
	}
	usable(t, c)
}

// TestPieces splits a long set of UIDs. Each piece must be short enough, and together the pieces
// must contain all UIDs.
func TestPieces(t *testing.T) {
	var set imap.UIDSet
	for i := range imap.UID(3000) {
		set = append(set, imap.UIDRange{Start: 10*i + 1, Stop: 10*i + 1 + i%3})
	}
	var all imap.UIDSet
	for piece := range imapclient.Pieces(set, 500) {
		if n := len(piece.String()); n > 500 || n < 400 && len(all)+len(piece) < len(set) {
			t.Errorf("piece of %d octets", n)
		}
		all = append(all, piece...)
	}
	same(t, "all", all, set)
}
