package imapclient_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// dialCourier returns a connection to a scripted Courier, after EnableForNames.
func dialCourier(t *testing.T, steps ...step) *imapclient.Conn {
	enable := step{"ENABLE UTF8=ACCEPT", "* ENABLED UTF8=ACCEPT\n$ OK\n"}
	const greeting = "* OK [CAPABILITY IMAP4rev1 UTF8=ACCEPT] Courier-IMAP ready.\n"
	c := play(t, greeting, slices.Insert(steps, 0, enable)...).dial()
	do(t, c, c.EnableForNames()...)
	return c
}

func TestOnlyCourierNeedsUTF8(t *testing.T) {
	for _, greeting := range []string{"IMAP4rev1 UTF8=ACCEPT] Dovecot ready.", "IMAP4rev1] Courier-IMAP ready."} {
		c := play(t, "* OK [CAPABILITY "+greeting+"\n").dial()
		same(t, greeting, len(c.EnableForNames()), 0)
	}
}

// Each listed name returns to the server as it came, also in a command that is only passed on.
func TestCourierNames(t *testing.T) {
	for sent, shown := range map[string]string{
		"INBOX.📦 Orders": "INBOX.📦 Orders",
		"INBOX.a&b":      "INBOX.a&b",
		"INBOX.a\tb":     "INBOX.a\u2060\u2060␉b",
	} {
		c := dialCourier(t,
			step{`LIST "" *`, `* LIST () "." "` + sent + "\"\n$ OK\n"},
			step{`STATUS "` + sent + `" (MESSAGES)`, "$ OK\n"})
		var list imapclient.List
		do(t, c, &list)
		if len(list.Entries) != 1 || list.Entries[0].Name != shown {
			t.Fatalf("got %+v, want %q", list.Entries, shown)
		}
		do(t, c, &imapclient.Status{Mailbox: shown, Items: imapclient.StatusMessages})
	}
	c := dialCourier(t, step{`GETACL "a&b"`, "$ OK\n"})
	do(t, c, &imapclient.Raw{Command: "GETACL", Arguments: []imapwire.Value{{Form: imapwire.Name, Text: "a&b"}}})
}

// A stored name is no argument of the LIST that shows it.
func TestCourierNamesWithLineBreaks(t *testing.T) {
	for _, line := range []string{"* 1 EXPUNGE", "* OK [ALERT] boo", "+ go", `* LIST () \".\" other`} {
		c := dialCourier(t, step{`LIST "" *`, "* LIST () \".\" \"INBOX.a\n" + line + "\nx\"\n* LIST () \".\" \"INBOX.b\"\n$ OK\n"})
		var list imapclient.List
		do(t, c, &list)
		if len(list.Entries) != 2 || !strings.HasSuffix(list.Entries[0].Name, "x") || list.Unreadable > 0 {
			t.Errorf("%s: got %+v", line, list)
		}
	}
}

func TestCourierEnvelopesStay7Bit(t *testing.T) {
	for sent, want := range map[string]string{
		`("plain \"text\"" NIL)`:          `("plain \"text\"" NIL)`,
		`("Grüße")`:                       `("=?utf-8?b?R3LDvMOfZQ==?=")`,
		`("Re: ä ö und ü" ("ü"))`:         `("Re: =?utf-8?b?w6Qgw7Y=?= und =?utf-8?b?w7w=?=" ("=?utf-8?b?w7w=?="))`,
		`("=?utf-8?q?a?= b \"ü\" \"c\"")`: `("=?utf-8?q?a?= b =?utf-8?b?IsO8Ig==?= \"c\"")`,
		"(\"Gr\xfc\xdfe\")":               `("Gre")`,
		"({4}\n\"ü\" \"ü\")":              "({4}\r\n\"ü\" \"=?utf-8?b?w7w=?=\")",
	} {
		for _, item := range []string{"ENVELOPE", "BODY", "BODYSTRUCTURE"} {
			c := dialCourier(t, step{"UID FETCH 1 (" + item + ")", "* 1 FETCH (" + item + " " + sent + ")\n$ OK\n"})
			m := c.Fetch(t.Context(), imapclient.Fetch{UIDs: uids(1, 1), Items: item})
			var got string
			for m.Next() {
				got = string(m.Item().Raw)
			}
			same(t, item, got, want)
		}
	}
}

func TestEmojiAtRealCourier(t *testing.T) {
	t.Parallel()
	const name = "INBOX.📦 Orders"
	c := login(t, couriers(t))
	err := c.Prepare(t.Context(), c.EnableForNames()...)
	if err != nil {
		t.Fatal(err)
	}
	var list imapclient.List
	do(t, c, &imapclient.Create{Mailbox: name}, &list, &imapclient.Select{Mailbox: name})
	if !slices.ContainsFunc(list.Entries, func(e imapclient.Entry) bool { return e.Name == name }) {
		t.Errorf("got %+v", list.Entries)
	}
}
