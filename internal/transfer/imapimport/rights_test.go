package imapimport_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/transfer/imapimport"
	"github.com/starling-mail/starling/mailbox"
)

// TestPatience: Server.Patience limits the attempts if the server gives no reason for its refusals.
func TestPatience(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Work", "", "b")}}
	bring(t, server, func(n *localAccount) {
		n.retryFor = 10 * time.Second
		for verb, answer := range map[string]string{"EXAMINE": "$ NO sorry\r\n", "UID FETCH": "$ NO sorry\r\n"} {
			server.override = func(command string) string {
				if strings.HasPrefix(command, verb) {
					return answer
				}
				return ""
			}
			begin := time.Now()
			if r, err := n.sync(); err == nil && r.Complete() {
				t.Errorf("%s: %+v", verb, r)
			}
			if took := time.Since(begin); took > time.Minute {
				t.Errorf("%s: the import took %v", verb, took)
			}
		}
	})
}

// TestNoRights: Dovecot says that a mailbox does not exist if the master user has no rights on it.
// The import reports this immediately, and deletes nothing.
func TestNoRights(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Work", "", "b")}}
	bring(t, server, func(n *localAccount) {
		n.whole()
		server.boxes = server.boxes[:1]
		server.override = func(command string) string {
			if strings.HasPrefix(command, "STATUS") || strings.HasPrefix(command, "EXAMINE") {
				return "$ NO Mailbox doesn't exist: INBOX\r\n"
			}
			return ""
		}
		n.o = imapimport.Options{Expunge: true}
		begin := time.Now()
		if r, err := n.sync(); err != nil || r.Complete() || r.Removed > 0 || time.Since(begin) > 0 || !strings.Contains(n.warned[0], "acl_user") {
			t.Errorf("%+v %v after %v: %q", r, err, time.Since(begin), n.warned)
		}
		n.has("INBOX: a", "Work: b")
	})
}

// TestWarningWithPercentSign: the name of a folder is no format.
func TestWarningWithPercentSign(t *testing.T) {
	server := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("100% done", "", "b")}}
	server.override = func(command string) string {
		if strings.HasPrefix(command, `EXAMINE "100% done"`) {
			return "$ NO [NOPERM] sorry\r\n"
		}
		return ""
	}
	bring(t, server, func(n *localAccount) {
		_, err := n.sync()
		if err != nil || len(n.warned) != 1 || !strings.Contains(n.warned[0], "100% done: not imported: ") {
			t.Errorf("error %v, warnings %q", err, n.warned)
		}
	})
}

// TestRights: rights of others come along once. Later runs bring only the changes on the old server.
func TestRights(t *testing.T) {
	server := &oldServer{caps: "ACL RIGHTS=kxte", boxes: []*oldMailbox{newBox("INBOX", "", "a"), newBox("Team", "", "b")}}
	acl := "bob lrscd eve lr anyone p"
	server.override = func(command string) string {
		switch command {
		case `GETACL "Team"`:
			return "* ACL Team " + acl + "\r\n$ OK done\r\n"
		case `GETACL "INBOX"`:
			return "$ NO [NOPERM] you may not see the rights\r\n"
		}
		return ""
	}
	bring(t, server, func(n *localAccount) {
		var got []string
		n.rights = func(_ context.Context, box, who string, add, remove mailbox.Rights) (string, error) {
			got = append(got, box+" "+who+" +"+add.String()+" -"+remove.String())
			if who == "eve" {
				return "no such user", nil
			}
			return "", nil
		}
		for _, c := range []struct {
			acl     string
			want    []string
			warning string
		}{
			{"bob lrscd eve lr anyone p", []string{"Team bob +lrs -", "Team eve +lr -"}, "Team: these rights are left out: lr of eve (no such user)"},
			{"bob lrscd eve lr", []string{"Team eve +lr -"}, "lr of eve"},
			{"bob lrscd anyone p", nil, ""},
			{"bob lri cy l", []string{"Team bob + -s", "Team bob +i -", "Team cy +l -"}, ""},
			{"cy l", []string{"Team bob + -lri"}, ""},

			// The owner's entries are no exceptions. Later exceptions take back what an earlier run has given.
			{"anyone lrs ada l -#ada r owner l", []string{"Team cy + -l", "Team anyone +lrs -"}, ""},
			{"authenticated lrs", []string{"Team anyone + -lrs", "Team authenticated +lrs -"}, ""},
			{"authenticated lrs -bob s", []string{"Team authenticated + -s"}, "s of authenticated (the exception for -bob"},
			{"authenticated lrs $team l", []string{"Team authenticated + -r"}, "l of $team"},
			{`authenticated lrs bob ""`, []string{"Team authenticated + -l"}, "lrs of authenticated"},
			{"authenticated lrs", []string{"Team authenticated +lrs -"}, ""},
			{"authenticated lrs administrators lrswi anonymous lrs", nil, "lrswi of administrators (only the old server"},
			{"authenticated lrs bob p", []string{"Team authenticated + -lrs"}, "lrs of authenticated"},
		} {
			acl, got, n.warned = c.acl, nil, nil
			n.whole()
			warned := strings.Join(n.warned, "")
			if !slices.Equal(got, c.want) || !strings.Contains(warned, c.warning) || c.warning == "" && warned != "" {
				t.Errorf("%s: %q, %q; want %q, %q", c.acl, got, n.warned, c.want, c.warning)
			}
		}
	})
}
