package upstream_test

import (
	"context"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// restrictReader makes the server restrict the password "reader": it opens mailboxes read-only,
// does not know Private, and lists Listed without showing its content.
func restrictReader(o *upstream.ServerOptions) {
	restrictions := strings.NewReplacer(
		` SELECT "Listed"`, ` EXAMINE "Nowhere"`,
		` EXAMINE "Listed"`, ` EXAMINE "Nowhere"`,
		` STATUS "Listed"`, ` STATUS "Listed" (UNKNOWN)`,
		" SELECT ", " EXAMINE ",
		"Private", "Nowhere",
	)
	listAll := regexp.MustCompile(` LIST "" "?\*[^\r]*`)
	connect := o.Dialer.Connect
	o.Dialer.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
		nc, err := connect(ctx, network, address)
		c := nc.(*imaptest.Conn)
		send, restricted := c.Tap, false
		c.Tap = func(b []byte) {
			text := string(b)
			restricted = restricted || strings.Contains(text, `LOGIN "ada" "reader"`)
			if restricted {
				text = listAll.ReplaceAllString(restrictions.Replace(text), ` LIST "" ("INBOX" "Listed")`)
			}
			send([]byte(text))
		}
		return c, err
	}
}

// withReader runs f on one and two nodes, with and without QRESYNC. The owner is at node 0, and the
// reader at node 1.
func withReader(t *testing.T, f func(s *site)) {
	for _, hidden := range []string{"", "QRESYNC"} {
		for name, nodes := range map[string]int{"one node": 1, "two nodes": 2} {
			t.Run(name+" without "+hidden, func(t *testing.T) {
				onSite(t, nodes, restrictReader, func(s *site) {
					s.set(func() { s.hidden = hidden })
					s.accept("secret", "reader")
					direct := s.direct()
					direct.ok("CREATE Private")
					direct.ok(appendTo("Private", "confidential"))
					direct.ok(appendTo("INBOX", "keep"))
					f(s)
				})
			})
		}
	}
}

// denied runs a command that must fail, and show nothing of the mailbox.
func (c *siteClient) denied(command string) {
	c.t.Helper()
	answer := c.run(command)
	if !strings.Contains(answer, " NO ") || strings.Contains(answer, "EXISTS") || strings.Contains(answer, "MESSAGES") {
		c.t.Errorf("%.40q: answer %q, want NO", command, answer)
	}
}

// TestReadOnlyPassword: each password gets its own rights, whichever opens the mailbox first.
func TestReadOnlyPassword(t *testing.T) {
	withReader(t, func(s *site) {
		owner, reader := s.client(0, "secret"), s.client(1, "reader")
		for range 2 {
			owner.ok("SELECT INBOX", "[READ-WRITE]")
			reader.ok("SELECT INBOX", "[READ-ONLY]")
		}
		reader.denied(`STORE 1 +FLAGS (\Deleted)`)
		reader.ok("FETCH 1 (BODY[])", "keep")
		if flags := owner.ok("FETCH 1 (FLAGS)"); strings.Contains(flags, `\Seen`) {
			s.Errorf("the reader has changed flags: %q", flags)
		}
		owner.ok(`STORE 1 +FLAGS (\Flagged)`)
		reader.ok("NOOP", `\Flagged`)
	})
}

// TestWritesInReadOnlyMailbox: the server answers after its own READ-ONLY, unless a master user could write.
func TestWritesInReadOnlyMailbox(t *testing.T) {
	for name, test := range map[string]struct {
		route     func(*upstream.RoutedLogin, string) error
		open      string
		hidden    string
		forwarded bool
	}{
		"SELECT":          {nil, "SELECT", "", true},
		"without QRESYNC": {nil, "SELECT", "QRESYNC", true},
		"EXAMINE":         {nil, "EXAMINE", "", false},
		"master":          {withMaster, "SELECT", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 1, restrictReader, func(s *site) {
				s.route = test.route
				s.hidden = test.hidden
				s.accept("reader")
				direct := s.direct()
				direct.ok(appendTo("INBOX", "keep"))
				direct.ok("SELECT INBOX")
				direct.ok(`STORE 1 FLAGS (\Deleted)`)
				reader := s.client(0, "reader")
				reader.ok(test.open+" INBOX", "[READ-ONLY]")
				writes := []string{`STORE 1 FLAGS (\Seen)`, `UID STORE 1 +FLAGS.SILENT (\Seen)`, "EXPUNGE", "UID EXPUNGE 1"}
				for _, write := range writes {
					reader.denied(write)
				}

				s.set(func() { s.intercept = ignoreWrites })
				for _, write := range writes {
					if test.forwarded {
						reader.ok(write)
					} else {
						reader.refused(write, "[READ-ONLY]")
					}
				}
				reader.refused("MOVE 1 INBOX", "[READ-ONLY]")
				for _, c := range []*siteClient{reader, direct} {
					if got := c.ok("FETCH 1 (FLAGS)", `\Deleted`); strings.Contains(got, `\Seen`) {
						s.Errorf("the flags have changed: %q", got)
					}
				}
			})
		})
	}
}

// ignoreWrites answers STORE and EXPUNGE as Dovecot does in a read-only mailbox.
func ignoreWrites(command string) string {
	if strings.HasPrefix(command, "UID STORE") || strings.Contains(command, "EXPUNGE") {
		return "$ OK ignored"
	}
	return ""
}

// TestHiddenMailbox: a password learns nothing of a mailbox that only another one may see, and its
// attempts do not disturb the other's session.
func TestHiddenMailbox(t *testing.T) {
	withReader(t, func(s *site) {
		owner := s.client(0, "secret", "SELECT Private", "FETCH 1 (ENVELOPE BODY.PEEK[])")
		reader := s.client(1, "reader", "SELECT INBOX")
		owner.ok("SELECT Private")
		for _, command := range []string{"COPY 1 Private", "SELECT Private", "EXAMINE Private", "STATUS Private (MESSAGES)", appendTo("Private", "x"), "DELETE Private"} {
			reader.denied(command)
		}
		reader.ok("NOTIFY SET STATUS (personal (MessageNew MessageExpunge MailboxName))")
		heard := reader.ok(`LIST "" "*" RETURN (STATUS (MESSAGES))`)

		owner.ok("CREATE Private2")
		owner.ok(appendTo("Private", "second"))
		elapse(time.Minute)
		heard += reader.received()
		if strings.Contains(heard, "Private") {
			s.Errorf("the reader gets %q", heard)
		}
		s.direct().ok(appendTo("Private", "third"))
		owner.ok("NOOP", "* 3 EXISTS")
	})
}

// TestListedButUnreadable: LIST does not show the counts that another password has read.
func TestListedButUnreadable(t *testing.T) {
	onSite(t, 1, restrictReader, func(s *site) {
		s.hidden = "LIST-STATUS IMAP4rev2" // so that Starling answers LIST itself
		s.accept("secret", "reader")
		s.client(0, "secret", "CREATE Listed", appendTo("Listed", "one"), "SELECT Listed")
		reader := s.client(0, "reader")
		if answer := reader.ok(`LIST "" "Listed" RETURN (STATUS (MESSAGES))`); strings.Contains(answer, "MESSAGES 1") {
			s.Errorf("the reader gets %q", answer)
		}
		reader.denied("SELECT Listed")
	})
}

// TestDeletionInSharedAccount: a mailbox that is really deleted still ends the sessions of all
// passwords.
func TestDeletionInSharedAccount(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.accept("phone", "laptop")
		phone := s.client(0, "phone", "CREATE Old", "SELECT Old")
		s.client(0, "laptop", "DELETE Old")
		elapse(time.Second)
		if got := phone.received() + phone.run("NOOP"); !strings.Contains(got, "* BYE") {
			s.Errorf("the client has received %q", got)
		}
	})
}

// TestCachesByCredential: content that one password has read is fetched again for another one.
func TestCachesByCredential(t *testing.T) {
	onSite(t, 1, nil, func(s *site) {
		s.accept("phone", "laptop")
		s.direct().ok(appendTo("INBOX", "one"))
		s.client(0, "phone") // bodies are cached only for several clients
		s.client(0, "laptop")
		clients := []*siteClient{s.client(0, "phone", "SELECT INBOX", "FETCH 1 (FLAGS)"), s.client(0, "laptop", "SELECT INBOX", "FETCH 1 (FLAGS)")}
		for _, command := range []string{"FETCH 1 (ENVELOPE)", "FETCH 1 (BODY.PEEK[])"} {
			for _, c := range clients {
				for _, want := range []int{1, 0} {
					s.heard("")
					c.ok(command, "one")
					if n := s.heard("UID FETCH"); n != want {
						s.Errorf("%s: the server was asked %d times, want %d", command, n, want)
					}
				}
			}
		}
	})
}

// TestRoomOnAnotherNode: one node occupies both connections that the server allows, and a further
// client is admitted at another node.
func TestRoomOnAnotherNode(t *testing.T) {
	const limit = 2
	var current *site
	refuseBeyondLimit := func(o *upstream.ServerOptions) {
		connect := o.Dialer.Connect
		o.Dialer.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
			full := false
			current.set(func() { full = len(current.conns) >= limit })
			if !full {
				return connect(ctx, network, address)
			}
			c := imaptest.NewConn()
			c.Tap = func([]byte) { c.Send("s1 NO [LIMIT] too many connections\r\n") }
			c.Send("* OK [CAPABILITY IMAP4rev1] hello\r\n")
			return c, nil
		}
	}
	onSite(t, 2, refuseBeyondLimit, func(s *site) {
		current = s
		first := s.client(0, "secret", "SELECT INBOX")
		s.client(0, "secret", "SELECT INBOX", "CREATE Other", "SELECT Other")
		elapse(5 * time.Second)
		first.ok(appendTo("INBOX", "one"))
		s.set(func() {
			if len(s.conns) != limit {
				s.Errorf("the first node has %d connections", len(s.conns))
			}
		})
		second := s.client(1, "secret", "SELECT INBOX")
		second.ok(appendTo("INBOX", "two"))
		first.ok("NOOP", "* 2 EXISTS")
		first.ok("FETCH 2 (BODY.PEEK[])", "two")
	})
}
