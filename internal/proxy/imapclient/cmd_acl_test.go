package imapclient_test

import (
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

func TestGetACL(t *testing.T) {
	c := dial(t, "ACL",
		step{`GETACL "Team"`, "* ACL Team bob lrs \"cy l\" {3}\nlrs -eve \"\"\n$ OK done\n"},
		step{`GETACL "Mine"`, "* ACL Mine\n$ OK done\n"},
		step{`GETACL "Secret"`, "$ NO [NOPERM] no\n"})
	team, mine, secret := &imapclient.GetACL{Mailbox: "Team"}, &imapclient.GetACL{Mailbox: "Mine"}, &imapclient.GetACL{Mailbox: "Secret"}
	do(t, c, team)
	do(t, c, mine)
	same(t, "entries", team.Entries, []imapclient.ACLEntry{{Identifier: "bob", Rights: "lrs"}, {Identifier: "cy l", Rights: "lrs"}, {Identifier: "-eve"}})
	if err := c.Do(t.Context(), secret); err == nil || len(mine.Entries) > 0 || len(secret.Entries) > 0 {
		t.Errorf("%v %v %v", err, mine.Entries, secret.Entries)
	}
	usable(t, c)
}
