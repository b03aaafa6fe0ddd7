package main

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/admin"
)

// TestRecords: after a crash, an administrator can see who has deleted mail, and when a user last
// logged in.
func TestRecords(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	_, file := folder(t, "\n[[listen]]\naddress = \""+addr+"\"\nprotocol = \"imap\"\n\n[imap]\nplaintext_auth = \"loopback\"\n")
	run := func(args ...string) string {
		t.Helper()
		return strings.TrimSpace(imapd(t, append(args, "-c", file)...))
	}
	_, password, _ := strings.Cut(run("user", "add", "alice", "--random"), " ")
	server := start(t, "serve", "-c", file)
	server.await("serving")

	c := dialIMAP(t, addr)
	c.do(fmt.Sprintf("LOGIN alice %q", password), "OK ")
	c.do(`ID ("name" "Phone" "version" "3")`, "OK ")
	c.do("CREATE Old", "OK ")
	for _, box := range []string{"INBOX", "INBOX", "Old"} {
		c.do("APPEND "+box+" (\\Deleted) {4+}\r\na: b", "OK ")
	}
	c.do("DELETE Old", "OK ")
	c.do("SELECT INBOX", "OK ")
	c.do("UID EXPUNGE 1", "OK ")
	run("mail", "expunge", "--user", "alice", "--yes", "ALL")
	if err := eventually(func() error {
		if out := run("user", "logins"); !strings.HasSuffix(out, " imap      127.0.0.1") {
			return fmt.Errorf("unexpected list:\n%s", out)
		}
		return nil
	}); err != nil {
		t.Error(err)
	}
	server.Process.Kill()
	server.end()

	if out := run("user", "logins", "alice"); !strings.HasSuffix(out, " imap      127.0.0.1") {
		t.Errorf("after a crash:\n%s", out)
	}
	var found []admin.MailReport
	if err := json.Unmarshal([]byte(run("mail", "search", "--all", "--deleted", "--json", "ALL")), &found); err != nil {
		t.Fatal(err)
	}
	got := map[string][]string{}
	for _, r := range found {
		for _, m := range r.Messages {
			who, _, _ := strings.Cut(m.DeletedBy, " (uid ")
			got[r.Mailbox] = append(got[r.Mailbox], who)
		}
	}
	const phone = "alice from 127.0.0.1 (Phone 3)"
	if want := map[string][]string{"INBOX": {phone, "imapd mail expunge"}, "Old": {phone}}; !reflect.DeepEqual(got, want) {
		t.Errorf("deleted by %q, want %q", got, want)
	}
}
