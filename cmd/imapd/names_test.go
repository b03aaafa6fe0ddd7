package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// TestWarningOfVacantRights: each command that takes a name from a user reports the rights of this name,
// and no others.
func TestWarningOfVacantRights(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	_, file := folder(t, fmt.Sprintf("[[listen]]\naddress = %q\nprotocol = \"imap\"\n[imap]\nplaintext_auth = \"always\"\n", addr))
	addAda(t, file)
	imapd(t, "user", "add", "bob", "--random", "--alias", "one,two,three", "-c", file)
	server := start(t, "serve", "-c", file)
	server.await("serving")
	defer server.stop()
	ada := dialIMAP(t, addr)
	ada.do("LOGIN ada secret", "OK")
	for _, name := range []string{"one", "two", "three", "stranger"} {
		ada.do("SETACL INBOX "+name+" lr", "OK")
	}
	for _, c := range []struct{ command, removed string }{
		{"user aliases bob two,three", "one"},
		{"user import - --existing update", "two"},
	} {
		var out, stderr bytes.Buffer
		code := run(append(strings.Fields(c.command), "-c", file), strings.NewReader("name,aliases\nbob,three\n"), &out, &stderr)
		want := "warning: " + c.removed + ` still has the rights lr on the mailbox "INBOX" of ada`
		if code != 0 || !strings.Contains(stderr.String(), want) || strings.Count(stderr.String(), "warning:") != 1 {
			t.Errorf("%s: exit code %d, %s", c.command, code, &stderr)
		}
	}
}
