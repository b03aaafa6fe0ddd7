package upstream

import (
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestNames translates names between the server's form and Starling's.
func TestNames(t *testing.T) {
	for _, c := range []struct{ delimiter, theirs, ours string }{
		{".", "INBOX.Sent", "INBOX/Sent"},
		{".", "INBOX.a/b", "INBOX/a.b"},
		{"/", "a.b/c", "a.b/c"},
		{"", "a.b", "a.b"},
		{`\`, `Public Folders\x`, "Public Folders/x"},
		{".", "INBOX", "INBOX"},
		{".", "a..b", ""}, // an empty level
		{".", "inbox.Sent", "INBOX/Sent"},
		{".", "inbox/Sent", "inbox.Sent"},
		{".", "a*", "a*"},
		{".", "a.", ""},
		{"/", "", ""},
	} {
		sess := &session{delimiter: c.delimiter}
		sess.noteSpellings([]imapclient.Entry{{Name: c.theirs}})
		got, ok := sess.validLocalName(c.theirs)
		if ok != (c.ours != "") || ok && (got != c.ours || sess.serverName(got) != c.theirs) {
			t.Errorf("%q with %q: %q, %v", c.theirs, c.delimiter, got, ok)
		}
	}
}

// TestNamespaces translates prefixes into Starling's form, and omits namespaces whose mailboxes
// cannot be used in Starling.
func TestNamespaces(t *testing.T) {
	const dot = "."
	prefix := func(name, delimiter string) imapclient.Prefix {
		return imapclient.Prefix{Name: name, Delimiter: delimiter}
	}
	for _, c := range []struct {
		delimiter string
		theirs    imapclient.Namespaces
		want      string
	}{
		{dot, imapclient.Namespaces{Personal: []imapclient.Prefix{prefix("INBOX.", dot)}}, "INBOX/; ; "},
		{dot, imapclient.Namespaces{Personal: []imapclient.Prefix{prefix("", dot)}, Other: []imapclient.Prefix{prefix("user.", dot)}, Shared: []imapclient.Prefix{prefix("a/b.", dot), prefix("#x", dot)}}, "; user/; a.b/ #x"},
		{"/", imapclient.Namespaces{Personal: []imapclient.Prefix{prefix("", "/"), prefix("old.", dot)}, Shared: []imapclient.Prefix{prefix("what//", "/")}}, "; ; "},
		{dot, imapclient.Namespaces{Personal: []imapclient.Prefix{prefix("inbox.", dot)}}, "INBOX/; ; "},
		{"", imapclient.Namespaces{Personal: []imapclient.Prefix{prefix("", "")}}, "; ; "},
	} {
		sess := &session{delimiter: c.delimiter}
		got := sess.namespaces(&c.theirs)
		var classes []string
		for _, class := range [][]imap.NamespaceDescriptor{got.Personal, got.Other, got.Shared} {
			var names []string
			for _, d := range class {
				names = append(names, d.Prefix)
				same(t, "delimiter", string(d.Delim), "/")
			}
			classes = append(classes, strings.Join(names, " "))
		}
		same(t, "namespaces", strings.Join(classes, "; "), c.want)
	}
}

// TestNamesAreDifferent checks that translation is reversible, so that two mailboxes never get the
// same name.
func TestNamesAreDifferent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		sess := &session{delimiter: rapid.SampledFrom([]string{".", "/", `\`, ""}).Draw(t, "delimiter")}
		name := rapid.StringMatching(`[a-z./\\äI]{1,12}`).Draw(t, "name")
		if own, ok := sess.validLocalName(name); ok && sess.serverName(own) != name {
			t.Fatalf("%q became %q, and back %q", name, own, sess.serverName(own))
		}
	})
}

// TestIDs checks that the IDs of accounts and mailboxes stay the same in all versions, since nodes
// of different versions must derive the same IDs.
func TestIDs(t *testing.T) {
	ids := map[mailbox.ID]bool{
		boxID("mail", "ada", "", "INBOX", 7):       true,
		boxID("mail", "ada", "", "INBOX", 8):       true,
		boxID("mail", "ada", "F1", "INBOX", 7):     true,
		boxID("mail", "bob", "", "INBOX", 7):       true,
		boxID("other", "ada", "", "INBOX", 7):      true,
		boxID("mail", "ada", "INBOX", "INBOX", 70): true,
	}
	if len(ids) != 6 || boxID("mail", "ada", "F1", "new name", 9) != boxID("mail", "ada", "F1", "INBOX", 7) {
		t.Error("different mailboxes have the same ID, or a rename changes it")
	}
	if got, want := boxID("mail", "ada", "", "INBOX", 7).String(), "8bee368971ff1b5d760e8c3a04dd383a"; got != want {
		t.Errorf("ID is %s, was %s", got, want)
	}
	if got, want := AccountID("mail", "ada").String(), "d61627868b96a23f6b482f7857a98a68"; got != want {
		t.Errorf("account is %s, was %s", got, want)
	}
}

// TestStoredNames looks up names with the server's own delimiter, which clients have stored. The
// server also has a mailbox that LIST shows as INBOX/a.b: this name always means that mailbox.
func TestStoredNames(t *testing.T) {
	s := newScriptedServer(t, func(s *scriptedServer) {
		s.reply = func(command string) string {
			if strings.HasPrefix(command, "LIST ") && strings.Contains(command, "INBOX.a/b") {
				return "* LIST () \".\" INBOX.a/b\n$ OK\n"
			}
			return ""
		}
	})
	sess := s.adaSession()
	sess.delimiter = "."
	for name, want := range map[string]string{
		"INBOX/Sent": "INBOX/Sent", "INBOX.Sent": "INBOX/Sent", "inbox.Sent/2026": "INBOX/Sent/2026", "Sent.": "Sent", "INBOX/a.b": "INBOX/a.b",
	} {
		if got, err := sess.shownName(t.Context(), name); err != nil || got != want {
			t.Errorf("%s means %s, %v; want %s", name, got, err, want)
		}
	}
	if _, err := sess.shownName(t.Context(), "a..b"); mailbox.KindOf(err) != mailbox.Cannot {
		t.Errorf("an empty level: %v", err)
	}
}
