package upstream_test

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// beforeDovecot runs f with one node in front of Dovecot, with and without QRESYNC and UNSELECT.
// direct runs a command on a connection of its own, as ada or bob. Time is real.
func beforeDovecot(t *testing.T, f func(s *site, direct func(user string, commands ...string))) {
	testhost.NeedReal(t)
	for name, caps := range map[string]string{"all": "", "few": "IMAP4rev1 LITERAL+ IDLE UIDPLUS NAMESPACE"} {
		t.Run(name, func(t *testing.T) {
			d, err := dovecot.Start(t.Context(), dovecot.Config{Users: []string{"ada", "bob"}, Password: "secret", Shared: true, NoSync: true, Capability: caps})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { d.Close() })
			s := &site{T: t}
			s.nodes = []*siteNode{{site: s, bus: eventbus.New(eventbus.Options{Log: zerolog.Nop()})}}
			s.nodes[0].start(func(o *upstream.ServerOptions) { o.Dialer.Addr, o.Dialer.Connect = d.IMAP, nil })
			direct := func(user string, commands ...string) {
				t.Helper()
				c, err := net.Dial("tcp", d.IMAP)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(time.Minute))
				lines := bufio.NewScanner(c)
				for _, command := range append([]string{"LOGIN " + user + " secret"}, commands...) {
					fmt.Fprintf(c, "t %s\r\n", command)
					for lines.Scan() && !strings.HasPrefix(lines.Text(), "t ") {
					}
					if !strings.HasPrefix(lines.Text(), "t OK") {
						t.Fatalf("%s: %q, %v", command, lines.Text(), lines.Err())
					}
				}
			}
			direct("ada", "SELECT INBOX")
			f(s, direct)
			for _, c := range s.clients {
				c.HangUp()
			}
		})
	}
}

// TestWriteAfterMailboxVanished: commands succeed on a pooled connection that still has a deleted or
// renamed mailbox selected, and store a message once.
func TestWriteAfterMailboxVanished(t *testing.T) {
	beforeDovecot(t, func(s *site, direct func(string, ...string)) {
		c, appended := s.client(0, "secret", "CREATE Sent"), 0
		for i, vanish := range []string{"DELETE %s", "RENAME %[1]s %[1]sx"} {
			for j, by := range []func(string){func(command string) { c.ok(command) }, func(command string) { direct("ada", command) }} {
				for k, write := range []string{appendTo("Sent", "two"), fmt.Sprint("CREATE New", i, "-", j)} {
					old := fmt.Sprint("Old", i, "-", j, "-", k)
					for _, command := range []string{"CREATE " + old, appendTo(old, "one"), "SELECT " + old, `STORE 1 FLAGS (\Seen)`, "UNSELECT"} {
						c.ok(command)
					}
					by(fmt.Sprintf(vanish, old))
					c.ok(write)
				}
				appended++
			}
		}
		c.ok("STATUS Sent (MESSAGES)", fmt.Sprintf("(MESSAGES %d)", appended))
	})
}

// TestSelectAsksForRights: SELECT answers with the rights that the user has now, even if the mailbox
// is unchanged and a pooled connection has it selected.
func TestSelectAsksForRights(t *testing.T) {
	beforeDovecot(t, func(s *site, direct func(string, ...string)) {
		const open = "SELECT shared/bob/team"
		direct("bob", "CREATE team", appendTo("team", "private"), "SETACL team ada lr")
		s.client(0, "secret", open, "FETCH 1 (RFC822.SIZE)")
		c := s.client(0, "secret")
		c.ok(open, "[READ-ONLY]")
		direct("bob", "SETACL team ada lrswite")
		c.ok(open, "[READ-WRITE]")
		c.ok(`STORE 1 +FLAGS (\Flagged)`, `\Flagged`)
		direct("bob", "SETACL team ada lr")
		c.ok(open, "[READ-ONLY]")
		direct("bob", "DELETEACL team ada")
		for _, command := range []string{open, "EXAMINE shared/bob/team"} {
			if answer := s.client(0, "secret").run(command); !strings.Contains(answer, "t2 NO") {
				s.Errorf("%s without rights: %q", command, answer)
			}
		}
	})
}

// TestPermanentFlagsAreFlags: FLAGS has each keyword of PERMANENTFLAGS, even if no message has it.
func TestPermanentFlagsAreFlags(t *testing.T) {
	beforeDovecot(t, func(s *site, direct func(string, ...string)) {
		c := s.client(0, "secret", appendTo("INBOX", "one"), "SELECT INBOX", "UNSELECT")
		direct("ada", "SELECT INBOX", "STORE 1 +FLAGS (work)", "STORE 1 -FLAGS (work)")
		c.ok("SELECT INBOX", `\Draft work)`, `\Draft work \*)]`)
	})
}
