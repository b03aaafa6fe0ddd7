package imapclient_test

import (
	"errors"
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
