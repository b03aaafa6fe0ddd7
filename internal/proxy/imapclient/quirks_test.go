package imapclient_test

import (
	"context"
	"encoding/base64"
	"net"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestRefusalThatTeachesNothing: an extension stays in use if a client's arguments may have caused its refusal.
func TestRefusalThatTeachesNothing(t *testing.T) {
	const bad, ok = "$ BAD no\n", "$ OK\n"
	long := strings.Repeat("a", 990)
	since := &imapclient.Since{UIDValidity: 7, ModSeq: 90}
	for _, row := range []struct {
		command         imapclient.Command
		extended, basic string
	}{
		{
			&imapclient.Search{Key: imapwire.SearchText{In: imapwire.InBody, Text: long}},
			`UID SEARCH RETURN (ALL) BODY "` + long + `"`, `UID SEARCH BODY "` + long + `"`,
		},
		{&imapclient.Search{Key: imapwire.SearchOther{Name: "XKEY"}}, "UID SEARCH RETURN (ALL) XKEY", "UID SEARCH XKEY"},
		{&imapclient.Select{Mailbox: long, Since: since}, `SELECT "` + long + `" (QRESYNC (7 90))`, `SELECT "` + long + `"`},
	} {
		c := dial(t, "ESEARCH QRESYNC",
			step{`SELECT "a"`, ok}, step{row.extended, bad}, step{row.basic, ok},
			step{`SELECT "a" (QRESYNC (7 90))`, ok}, step{"UID SEARCH RETURN (ALL) ALL", ok})
		do(t, c, &imapclient.Select{Mailbox: "a"})
		do(t, c, row.command)
		do(t, c, &imapclient.Select{Mailbox: "a", Since: since})
		do(t, c, &imapclient.Search{Key: imapwire.SearchAnd{}})
	}
}

// TestLongLoginTeachesNothing: other users still log in by PLAIN after a password that fits only into LOGIN.
func TestLongLoginTeachesNothing(t *testing.T) {
	const greeting = "* OK [CAPABILITY IMAP4rev1 SASL-IR AUTH=PLAIN] ready\n"
	const loggedIn = "$ OK [CAPABILITY IMAP4rev1] done\n"
	plain := func(password string) string {
		return "AUTHENTICATE PLAIN " + base64.StdEncoding.EncodeToString([]byte("\x00ann\x00"+password))
	}
	long := strings.Repeat("a", 900)
	server := play(t, greeting, step{plain(long), "$ BAD no\n"}, step{`LOGIN "ann" "` + long + `"`, loggedIn})
	d := server.dialer()
	d.Connect = func(context.Context, string, string) (net.Conn, error) { return server.nc, nil }
	logIn := func(password string) {
		c, err := d.Dial(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if err := c.Login(t.Context(), imapclient.Password("ann", password)); err != nil {
			t.Fatal(err)
		}
	}
	logIn(long)
	server = play(t, greeting, step{plain("short"), loggedIn})
	logIn("short")
}
