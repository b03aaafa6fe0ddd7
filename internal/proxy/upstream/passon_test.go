package upstream

import (
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
)

// words returns arguments without strings and lists.
func words(line string) (list []imapwire.Value) {
	for i, w := range strings.Fields(line) {
		if i > 0 {
			list = append(list, imapwire.Value{Form: imapwire.Punctuation, Text: " "})
		}
		list = append(list, imapwire.Value{Text: w})
	}
	return list
}

// TestPass shows which connections passed commands use: harmless ones share the connections of
// other commands. All others get a new connection, with the selected mailbox only if the name of the
// command begins with UID.
func TestPass(t *testing.T) {
	oddServer(t, "", func(command string) string {
		switch {
		case strings.HasPrefix(command, "GETACL"):
			return "* ACL a.b ada lr\n$ OK done\n"
		case strings.HasPrefix(command, "UID X"):
			return "* 3 EXPUNGE\n* OK [ALERT] listen\n* X 7\n$ NO [CANNOT] no\n"
		case strings.HasPrefix(command, "X"):
			return "$ OK [CAPABILITY IMAP4rev1] done\n"
		case command == `LIST "" ""`:
			return "* LIST () \".\" \"\"\n$ OK done\n"
		}
		return ""
	}, nil, func(s *testStore, st *scriptedServer) {
		s.login()
		box := s.lookup("INBOX").ID
		st.came()
		pass := func(p mailstore.Passed) (string, mailstore.PassedReply) {
			var got strings.Builder
			reply, err := s.newRemote(s.accountID, nil).Pass(s.Context(), p, &got)
			if err != nil {
				s.Errorf("%s: %v", p.Name, err)
			}
			reply.Change = nil
			return got.String(), reply
		}
		got, reply := pass(mailstore.Passed{Name: "GETACL", Arguments: words("a/b"), Selected: box})
		same(s.T, "response", got, "* ACL \"a/b\" ada lr\r\n")
		same(s.T, "reply", reply, mailstore.PassedReply{Type: imap.StatusResponseTypeOK, Text: "done"})
		same(s.T, "commands", st.came(), []string{`GETACL "a.b"`})

		_, reply = pass(mailstore.Passed{Name: "X", Arguments: words("a/b 3"), Selected: box})
		same(s.T, "reply", reply, mailstore.PassedReply{Type: imap.StatusResponseTypeOK, Text: "done"})
		same(s.T, "commands", st.came(), []string{`LOGIN "ada" "secret"`, `LIST "" ""`, "X a/b 3"})

		got, reply = pass(mailstore.Passed{Name: "UID X", Arguments: words("3"), Selected: box, ReadOnly: true})
		same(s.T, "response", got, "* X 7\r\n")
		alerts, _ := s.traits().Backend.Alerts(0)
		same(s.T, "alerts", alerts, []string{"listen"})
		same(s.T, "reply", reply, mailstore.PassedReply{Type: imap.StatusResponseTypeNo, Code: "CANNOT", Text: "no"})
		same(s.T, "commands", st.came(), []string{`LOGIN "ada" "secret"`, `LIST "" ""`, `EXAMINE "INBOX"`, "UID X 3"})
		same(s.T, "broken connections", s.Stats()[0].Broken, uint64(0))
	})
}

// TestServerArguments checks the translation of mailbox names for a server with "." between levels.
func TestServerArguments(t *testing.T) {
	sess := &session{delimiter: "."}
	quoted := func(s string) imapwire.Value { return imapwire.Value{Form: imapwire.Quoted, Text: s} }
	name := func(s string) imapwire.Value { return imapwire.Value{Form: imapwire.Name, Text: s} }
	open, end := imapwire.Value{Form: imapwire.Punctuation, Text: "("}, imapwire.Value{Form: imapwire.Punctuation, Text: ")"}
	for _, c := range []struct {
		names      naming
		utf8       bool
		list, want []imapwire.Value
	}{
		{oneName, false, []imapwire.Value{open, {Text: "a/b"}, end, quoted("&APw-/a.b"), {Text: "c/d"}}, []imapwire.Value{open, {Text: "a/b"}, end, name("ü.a/b"), {Text: "c/d"}}},
		{oneName, true, []imapwire.Value{quoted("ü/b")}, []imapwire.Value{name("ü.b")}},
		{noNames, false, words("a/b"), words("a/b")},
		{patterns, false, append(words("a/ b/%"), words(" RETURN a/b")...), []imapwire.Value{name("a."), {Form: imapwire.Punctuation, Text: " "}, name("b.%"),
			{Text: "RETURN"}, {Form: imapwire.Punctuation, Text: " "}, {Text: "a/b"}}},
		{patterns, false, []imapwire.Value{open, {Text: "x/y"}, end, {Text: "a/"}, open, {Text: "b/*"}, {Text: "c/%"}, end},
			[]imapwire.Value{open, {Text: "x/y"}, end, name("a."), open, name("b.*"), name("c.%"), end}},
		{inURLs, false, words("imap://a.b@c.d/e/f.g/;UID=2/;section=1.2;urlauth=user+x IMAP://h/i/j;UIDVALIDITY=1/;UID=3 http://a/b;c INTERNAL"),
			words("imap://a.b@c.d/e.f/g/;UID=2/;section=1.2;urlauth=user+x IMAP://h/i.j;UIDVALIDITY=1/;UID=3 http://a/b;c INTERNAL")},
	} {
		same(t, "arguments", sess.serverArguments(c.names, c.list, c.utf8), c.want)
	}
}
