package upstream

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestEventsAfterLostAnswer: the events follow the mailboxes that the server has after the command.
func TestEventsAfterLostAnswer(t *testing.T) {
	const before = "INBOX Old Old/Child Taken"
	const refuses = "" // the server gives no status any more
	create := func(name string) func(*testStore) error {
		return func(s *testStore) error {
			_, err := s.Create(s.Context(), s.accountID, name, nil)
			return err
		}
	}
	rename := func(from, to string) func(*testStore) error {
		return func(s *testStore) error { return s.Rename(s.Context(), s.accountID, from, to) }
	}
	remove := func(s *testStore) error { return s.Delete(s.Context(), s.accountID, "Taken") }
	for name, c := range map[string]struct {
		write func(*testStore) error
		after string
		want  string
	}{
		"CREATE":                     {create("New"), before + " New", "[created New]"},
		"CREATE without effect":      {create("New"), before, "[]"},
		"CREATE of a known mailbox":  {create("Old/Child"), before, "[]"},
		"CREATE in doubt":            {create("New"), refuses, "[]"},
		"DELETE":                     {remove, "INBOX Old Old/Child", "[deleted Taken]"},
		"DELETE without effect":      {remove, before, "[]"},
		"DELETE in doubt":            {remove, refuses, "[]"},
		"RENAME":                     {rename("Old", "New"), "INBOX New New/Child Taken", "[deleted Old deleted Old/Child created New created New/Child]"},
		"RENAME without effect":      {rename("Old", "New"), before, "[]"},
		"RENAME to an existing name": {rename("Old", "Taken"), before, "[]"},
		"RENAME in doubt":            {rename("Old", "New"), refuses, "[]"},
		"RENAME of INBOX":            {rename("INBOX", "New"), before + " New", "[created New]"},
		"the same without effect":    {rename("INBOX", "New"), before, "[]"},
	} {
		existing := before
		reply := func(command string) string {
			words := strings.Fields(strings.ReplaceAll(command, `"`, ""))
			switch {
			case slices.Contains([]string{"CREATE", "DELETE", "RENAME"}, words[0]):
				existing = c.after
				return "\x00"
			case words[0] != "STATUS":
			case existing == refuses:
				return "$ NO [UNAVAILABLE] not now\n"
			case !slices.Contains(strings.Fields(existing), words[1]):
				return "$ NO [NONEXISTENT] no such mailbox\n"
			}
			return ""
		}
		oddServer(t, "", reply, nil, func(s *testStore, _ *scriptedServer) {
			s.login()
			s.lookup("Old/Child")
			s.published()
			same(t, name+": error", mailbox.KindOf(c.write(s)), mailbox.Unknown)
			same(t, name, fmt.Sprint(s.published()), c.want)
		})
	}
}
