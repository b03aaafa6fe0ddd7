package node

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// A plansSite has ada, who shares Plans with all three kinds of names of bob.
type plansSite struct {
	*testSite
	ada *mailClient
}

func runPlansSite(t *testing.T) plansSite {
	s := plansSite{testSite: runSite(t, "")}
	administer(s.testSite, admin.NewUser{Name: "ada", Password: "secret"})
	s.ada = s.logInByIMAP("ada", "secret")
	s.command("CREATE Plans")
	s.command("SETACL Plans bob lrw") // before he exists
	administer(s.testSite, admin.NewUser{Name: "bob", Aliases: []string{"robert"}})
	s.command("SETACL Plans robert lrw")
	s.command("SETACL Plans stranger lr")
	s.change("bob", "lrw", "")
	return s
}

func (s plansSite) command(text string) {
	s.t.Helper()
	s.must(s.sharing.Refresh(s.t.Context()))
	if _, ok := s.ada.do("%s", text); !ok {
		s.t.Fatalf("%s has failed", text)
	}
}

func (s plansSite) change(who, add, remove string) {
	c := admin.RightsChange{Mailbox: "Plans", Who: who, Add: add, Remove: remove}
	administer(s.testSite, admin.ChangeRights{User: "ada", RightsChange: c})
}

func (s plansSite) rights() string {
	var list []string
	for _, r := range administer(s.testSite, admin.ListRights{User: "ada"}) {
		list = append(list, strings.TrimSuffix(r.Who, "@example.org")+":"+r.Rights)
	}
	return strings.Join(list, " ")
}

// TestRightsOfAllNames: a change treats the names of a user alike, or the rights are reported as vacant.
func TestRightsOfAllNames(t *testing.T) {
	t.Parallel()
	all := mailbox.AllRights.String()
	for name, c := range map[string]struct {
		change         func(plansSite)
		rights, vacant string
	}{
		"delete by name":   {func(s plansSite) { s.change("Bob", "", all) }, "stranger:lr", "stranger"},
		"delete by alias":  {func(s plansSite) { s.change("robert", "", all) }, "stranger:lr", "stranger"},
		"delete of nobody": {func(s plansSite) { s.change("Stranger", "", all) }, "bob:lrw bob:lrw robert:lrw", ""},
		"set fewer":        {func(s plansSite) { s.change("bob", "lr", all) }, "bob:lr bob:lr robert:lr stranger:lr", "stranger"},
		"DELETEACL":        {func(s plansSite) { s.command("DELETEACL Plans bob") }, "stranger:lr", "stranger"},
		"SETACL":           {func(s plansSite) { s.command("SETACL Plans robert -w") }, "bob:lr bob:lr robert:lr stranger:lr", "stranger"},
		"remove alias": {func(s plansSite) { administer(s.testSite, admin.SetAliases{User: "bob"}) },
			"bob:lrw bob:lrw robert:lrw stranger:lr", "robert stranger"},
		"remove user": {func(s plansSite) { administer(s.testSite, admin.RemoveUser{User: "bob"}) },
			"stranger:lr", "stranger"},
		"rename": {func(s plansSite) {
			administer(s.testSite, admin.RenameUser{User: "bob", To: "lee"})
		}, "lee:lrw robert:lrw stranger:lr", "stranger"},
		"rename domain": {func(s plansSite) {
			administer(s.testSite, admin.RenameDomain{User: "@example.org", To: "@new"})
			administer(s.testSite, admin.RenameUser{User: "ada@new", To: "ada"})
		}, "bob@new:lrw bob@new:lrw robert@new:lrw stranger:lr", "stranger"},
	} {
		t.Run(name, func(t *testing.T) {
			s := runPlansSite(t)
			c.change(s)
			var vacant []string
			for _, r := range administer(s.testSite, admin.ListVacantRights{}) {
				vacant = append(vacant, strings.TrimSuffix(r.Who, "@example.org"))
			}
			if got := s.rights(); got != c.rights || strings.Join(vacant, " ") != c.vacant {
				t.Errorf("rights %q, vacant names %q", got, vacant)
			}
		})
	}
}

// TestStoredNamesPass: only a new name that an administrator types must be able to receive mail.
func TestStoredNamesPass(t *testing.T) {
	t.Parallel()
	s, ctx := runSite(t, ""), t.Context()
	const odd, oddAlias = "dept:ada@example.org", "mailto:ada@example.org"
	_, err := s.accounts.Add(ctx, auth.NewUser{Name: odd, Aliases: []string{oddAlias}}) // as for a login source
	s.must(err)
	administer(s, admin.SetAliases{User: odd, Aliases: []string{oddAlias, "info"}})
	administer(s, admin.RemoveUser{User: odd})
	_, err = s.Admin().Do(ctx, admin.RestoreUser{User: odd, As: "dept:bob"})
	s.fails(err, "cannot receive mail")
	administer(s, admin.RestoreUser{User: odd})
	administer(s, admin.RenameDomain{User: "@example.org", To: "@example.com"})
}

// TestMailboxesThatAge uses the special uses and keywords of the configured store as a client does.
func TestMailboxesThatAge(t *testing.T) {
	t.Parallel()
	s := runSite(t, "store.max_keywords = 2")
	administer(s, admin.NewUser{Name: "ada", Password: "secret"})
	c := s.logInByIMAP("ada", "secret")
	for _, step := range []struct{ command, want string }{
		{"DELETE Trash", ""},
		{"CREATE Trash", ""},
		{"CREATE Trash/Old", ""},
		{`LIST "" Trash`, `(\HasChildren \Trash)`},
		{`LIST "" inbox RETURN (STATUS (MESSAGES))`, "(MESSAGES 0)"},
		{"APPEND Trash (one two) {1+}\r\nx", ""},
		{"SELECT Trash", "one two)] permanent flags; no more keywords"},
		{"STORE 1 -FLAGS (one)", ""},
		{"SELECT Trash", `two \*)]`},
		{"STORE 1 +FLAGS (three)", `three \*)]`},
		{"SELECT Trash", `\Draft two three)`},
	} {
		if got, ok := c.do("%s", step.command); !ok || !strings.Contains(got, step.want) {
			t.Fatalf("%s: %v, %q, want %q", step.command, ok, got, step.want)
		}
	}

	// An import gives the use to the folder that has it in the source, whichever it creates first.
	c.do("DELETE Sent")
	c.do("CREATE Sent")
	s.Admin().DefaultMailboxes = defaultMailboxes(s.config.Load())
	mail, err := s.Admin().Mail(t.Context(), "ada")
	s.must(err)
	_, err = mail.CreateFor(t.Context(), "Gesendet", []imap.MailboxAttr{imap.MailboxAttrSent})
	s.must(err)
	if got, _ := c.do(`LIST (SPECIAL-USE) "" *`); strings.Count(got, "Sent") != 1 || !strings.Contains(got, "Gesendet") {
		t.Errorf("special uses after an import: %s", got)
	}

	administer(s, admin.CreateShared{Name: "Junk"})
	keeper, err := s.local.User(t.Context(), "shared@example.org")
	s.must(err)
	junk, err := s.local.Lookup(t.Context(), keeper.Account, "Junk")
	s.must(err)
	if len(junk.SpecialUse) > 0 {
		t.Error("Shared/Junk has the special use", junk.SpecialUse)
	}
}

func TestRestoreKeepsSpecialUses(t *testing.T) {
	t.Parallel()
	s, ctx := runSite(t, ""), t.Context()
	administer(s, admin.NewUser{Name: "ada", Password: "secret"})
	c := s.logInByIMAP("ada", "secret")
	for _, command := range []string{"DELETE Junk", "CREATE Samples", "RENAME Samples Junk", "RENAME Trash Waste", "CREATE Trash"} {
		if got, ok := c.do("%s", command); !ok {
			t.Fatal(command, got)
		}
	}
	folder := t.TempDir()
	_, err := s.local.BackUp(ctx, folder, 1)
	s.must(err)
	restore := admin.RestoreUserFrom{User: "ada"}
	restore.Folder = folder
	restore.As = "bob"
	administer(s, restore)

	want, _ := c.do(`LIST "" *`)
	if got, _ := s.logInByIMAP("bob", "secret").do(`LIST "" *`); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// TestOversizedPasswdFile: a name that the node has not read is not unknown.
func TestOversizedPasswdFile(t *testing.T) {
	t.Parallel()
	const ada, bob = "ada:{PLAIN}secret\n", "bob:{PLAIN}secret\n"
	s := newTestSite(t)
	s.write("users", ada)
	s.start(s.configure("auth.source = [{ name = 'file', kind = 'passwd-file', file = 'users' }]"), Options{})

	s.write("users", ada+strings.Repeat("#", 2<<20)+"\n"+bob)
	if got := s.problems(); len(got) != 1 || got[0].Problem().Severity != status.Critical {
		t.Errorf("got %+v, want a critical problem", got)
	}
	_, loginErr := s.sources.Verify(t.Context(), netip.Addr{}, "bob@example.org", "secret")
	for _, err := range []error{loginErr, s.deliverTo("bob@example.org")} {
		if mailbox.KindOf(err) != mailbox.Unavailable {
			t.Errorf("got %v, want a temporary error", err)
		}
	}

	s.write("users", ada+bob)
	if got := s.problems(); len(got) > 0 {
		t.Errorf("within the limits: got %+v", got)
	}
}
