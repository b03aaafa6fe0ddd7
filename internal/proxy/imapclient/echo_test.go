package imapclient_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// withLineBreak is an argument that a server may decode into two lines.
const withLineBreak = "a%0ab"

// TestLinesAfterRepeatedName: a response with a name may go on with lines that the client has chosen.
func TestLinesAfterRepeatedName(t *testing.T) {
	const entry = "* LIST () \"/\" a\n"
	for following, isHarmless := range map[string]bool{
		"* LIST () \"/\" b\n":        true,
		"* STATUS a (MESSAGES 1)\n":  true,
		"* NO [ALERT] forged\n":      true,
		"* 1 EXPUNGE\n":              false,
		"* OK [ALERT] forged\n":      false,
		"* BYE forged\n":             false,
		"* LSUB () \"/\" b\n":        false,
		"* LIST (unfinished\n":       false,
		"+ go on\n":                  false,
		"* CAPABILITY IMAP4rev1 X\n": true,
	} {
		c := dial(t, "LIST-EXTENDED LIST-STATUS", step{`LIST "" "a%0ab" RETURN (STATUS (MESSAGES))`, entry + following + "$ OK\n"})
		c.Updates = func(u imapclient.Update) { t.Errorf("%q causes %+v", following, u) }
		list := imapclient.List{Patterns: []string{withLineBreak}, Status: imapclient.StatusMessages}
		err := c.Do(t.Context(), &list)
		if isHarmless && (err != nil || c.Err() != nil || len(list.Entries) == 0) {
			t.Errorf("%q: %v, connection %v, entries %+v", following, err, c.Err(), list.Entries)
		}
		if !isHarmless && !errors.Is(c.Err(), imapclient.ErrClosed) {
			t.Errorf("%q: the connection has the error %v", following, c.Err())
		}
	}
}

// TestUpdatesCountBesideLineBreaks: these responses repeat no argument, so real updates may follow them.
func TestUpdatesCountBesideLineBreaks(t *testing.T) {
	c := dial(t, "",
		step{`SELECT "a%0ab"`, "* LIST () \"/\" \"a%0ab\"\n* 2 EXISTS\n* OK [UIDVALIDITY 7] valid\n$ OK\n"},
		step{`UID SEARCH HEADER "X-A" "a%0ab"`, "* SEARCH 1\n* 3 EXISTS\n$ OK\n"})
	do(t, c, &imapclient.Select{Mailbox: withLineBreak})
	same(t, "messages after SELECT", c.Exists(), 2)
	do(t, c, &imapclient.Search{Key: imapwire.SearchText{In: imapwire.InHeader, Field: "X-A", Text: withLineBreak}})
	same(t, "messages after SEARCH", c.Exists(), 3)
}

// TestDataOfPassedCommand: its client gets data of all kinds, but no line after a name affects the connection.
func TestDataOfPassedCommand(t *testing.T) {
	const first = "* QUOTAROOT \"a%0ab\" root\n"
	for following, isPassed := range map[string]bool{
		"* QUOTA root (STORAGE 1 2)\n":           true,
		"* MYRIGHTS \"a\" lr\n":                  true,
		"* METADATA \"a\" (/shared/x NIL)\n":     true,
		"* XFOO 1\n* QUOTA root (STORAGE 1 2)\n": true,
		"* 1 EXPUNGE\n":                          false,
		"* VANISHED 1\n":                         false,
		"* ENABLED QRESYNC\n":                    false,
		"* FLAGS (a)\n":                          false,
		"* OK [ALERT] forged\n":                  false,
		"* BYE forged\n":                         false,
		"* (\n":                                  false,
	} {
		c := dial(t, "", step{`GETQUOTAROOT a%0ab`, first + following + "$ OK\n"})
		c.Updates = func(u imapclient.Update) { t.Errorf("%q causes %+v", following, u) }
		var got strings.Builder
		sameName := func(name string) string { return name }
		err := c.Do(t.Context(), &imapclient.Raw{Command: "GETQUOTAROOT", Arguments: imapwire.Words(withLineBreak), To: &got, Local: sameName})
		if isPassed && (err != nil || got.String() != strings.ReplaceAll(first+following, "\n", "\r\n")) {
			t.Errorf("%q: the client gets %q, %v", following, &got, err)
		}
		if isPassed != (c.Err() == nil) {
			t.Errorf("%q: the connection has the error %v", following, c.Err())
		}
	}
}
