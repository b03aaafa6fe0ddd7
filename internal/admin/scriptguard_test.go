package admin

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/admin/sievescripts"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	leaver = "ann@example.org"
	stayer = "bob@example.org"
)

// A step is an operation without its answer.
type step func(context.Context, *Service) error

func stepOf[Out any](o Operation[Out]) step {
	return func(ctx context.Context, s *Service) error {
		_, err := s.Do(ctx, o)
		return err
	}
}

func mustDo[Out any](t *testing.T, s *Service, o Operation[Out]) Out {
	t.Helper()
	out, err := s.Do(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func importing(u auth.ListedUser) step {
	return stepOf(ImportUsers{Users: []auth.ListedUser{u}, Existing: auth.UpdateExisting})
}

func scriptsOn(nodes map[string]bool) func(context.Context) (map[string]bool, error) {
	return func(context.Context) (map[string]bool, error) { return nodes, nil }
}

// addScripts gives the service a directory, in which the leaver has scripts. It returns their path.
func addScripts(t *testing.T, s *Service) string {
	dir := &sievescripts.Dir{Root: t.TempDir(), Names: s.Names}
	s.Scripts = func() *sievescripts.Dir { return dir }
	home := filepath.Join(dir.Root, "example.org/ann")
	if err := os.MkdirAll(home, 0o700); err != nil {
		t.Fatal(err)
	}
	return home
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// TestEachWayReleasesNames: however a name loses its user, nobody else gets it while it may have scripts.
func TestEachWayReleasesNames(t *testing.T) {
	const alias = "sales@example.org"
	for way, row := range map[string]struct {
		release step
		name    string
	}{
		"remove":           {stepOf(RemoveUser{User: leaver}), leaver},
		"remove, an alias": {stepOf(RemoveUser{User: leaver}), alias},
		"set aliases":      {stepOf(SetAliases{User: leaver}), alias},
		"remove aliases":   {stepOf(RemoveAliases{User: leaver, Aliases: []string{"Sales@example.org"}}), alias},
		"import":           {importing(auth.ListedUser{Name: leaver, Aliases: []string{"x@example.org"}}), alias},
		"rename":           {stepOf(RenameUser{User: leaver, To: "x@example.org"}), leaver},
		"rename domain":    {stepOf(RenameDomain{User: "@example.org", To: "@new.example"}), alias},
	} {
		t.Run(way, func(t *testing.T) {
			s := newService(t)
			s.ScriptNodes = scriptsOn(map[string]bool{"n1": true})
			mustDo(t, s, NewUser{Name: leaver, Aliases: []string{alias}})
			if err := row.release(t.Context(), s); err != nil {
				t.Fatal(err)
			}
			s.ScriptNodes = scriptsOn(nil)
			_, err := s.Do(t.Context(), NewUser{Name: row.name})
			if !hasCode(err, CodeScriptsLeft) {
				t.Errorf("while the node is down: got %v", err)
			}
			s.ScriptNodes = scriptsOn(map[string]bool{"n1": false}) // it has given up Sieve
			mustDo(t, s, NewUser{Name: row.name})
		})
	}
}

// TestEachWayClaimsNames: however a name gets a user, the previous owner's scripts are moved first.
func TestEachWayClaimsNames(t *testing.T) {
	for way, claim := range map[string]step{
		"add":              stepOf(NewUser{Name: "Ann@example.org"}),
		"add, an alias":    stepOf(NewUser{Name: "x@example.org", Aliases: []string{leaver}}),
		"set aliases":      stepOf(SetAliases{User: stayer, Aliases: []string{leaver}}),
		"add aliases":      stepOf(AddAliases{User: stayer, Aliases: []string{leaver}}),
		"import":           importing(auth.ListedUser{Name: leaver}),
		"import, an alias": importing(auth.ListedUser{Name: "x@example.org", Aliases: []string{leaver}}),
		"import, update":   importing(auth.ListedUser{Name: stayer, Aliases: []string{leaver}}),
		"rename":           stepOf(RenameUser{User: stayer, To: leaver}),
		"rename domain":    stepOf(RenameDomain{User: "@old.example", To: "@example.org"}),
		"restore":          stepOf(RestoreUser{User: "cyd@example.org", As: leaver}),
		"restore, alias":   stepOf(RestoreUser{User: "cyd@example.org"}),
		"from a backup":    stepOf(RestoreUserFrom{Folder: "/backup", User: leaver}),
	} {
		t.Run(way, func(t *testing.T) {
			s := newService(t)
			s.OpenBackup = func(context.Context, string, time.Time) (mailstore.Store, error) {
				backup := newService(t)
				mustDo(t, backup, NewUser{Name: leaver})
				return unclosed{backup.Store}, nil
			}
			mustDo(t, s, NewUser{Name: "cyd@example.org", Aliases: []string{leaver}})
			mustDo(t, s, RemoveUser{User: "cyd@example.org"})
			for _, name := range []string{leaver, stayer, "ann@old.example"} {
				mustDo(t, s, NewUser{Name: name})
			}
			s.ScriptNodes = scriptsOn(map[string]bool{"n1": true})
			mustDo(t, s, RemoveUser{User: leaver})

			err := claim(t.Context(), s)
			_, missing := s.Store.User(t.Context(), leaver)
			if !hasCode(err, CodeScriptsLeft) || missing == nil {
				t.Fatalf("on a node without the scripts: got %v", err)
			}
			home := addScripts(t, s)
			err = claim(t.Context(), s)
			if err != nil || exists(home) {
				t.Errorf("on the node with the scripts: got %v, scripts in place: %t", err, exists(home))
			}
		})
	}
}

// unclosed leaves closing a store to the test.
type unclosed struct{ mailstore.Store }

func (unclosed) Close() error { return nil }

// TestScriptsOfPresentUsersStay: neither a renaming, nor a refused request, nor root's cleanup takes them away.
func TestScriptsOfPresentUsersStay(t *testing.T) {
	s := newService(t)
	home := addScripts(t, s)
	mustDo(t, s, NewUser{Name: leaver})
	mustDo(t, s, RenameUser{User: leaver, To: stayer})
	mustDo(t, s, RenameUser{User: stayer, To: leaver})
	_, err := s.Do(t.Context(), NewUser{Name: leaver})
	if mailbox.KindOf(err) != mailbox.AlreadyExists {
		t.Errorf("adding the user again: got %v", err)
	}
	if err := s.SetAsideScripts(t.Context(), s.Scripts()); err != nil {
		t.Fatal(err)
	}
	left := mustDo(t, s, LeftScripts{})
	if !exists(home) || len(left) != 1 || left[leaver] == "" { // a removal may be under way
		t.Errorf("scripts in place: %t; reserved: %v", exists(home), left)
	}
}

// TestReservationHoldsUpOnlyItsName: other names can be given while a node with scripts is out of reach.
func TestReservationHoldsUpOnlyItsName(t *testing.T) {
	s := newService(t)
	s.ScriptNodes = scriptsOn(map[string]bool{"n1": true})
	mustDo(t, s, NewUser{Name: leaver})
	mustDo(t, s, RemoveUser{User: leaver})
	mustDo(t, s, NewUser{Name: stayer})
	if left := mustDo(t, s, LeftScripts{}); left[leaver] == "" {
		t.Errorf("reserved: %v", left)
	}
}

// TestScriptsLeaveWithTheirUser: a login source may give the name to somebody else, without any claim.
func TestScriptsLeaveWithTheirUser(t *testing.T) {
	s := newService(t)
	mustDo(t, s, NewUser{Name: leaver})
	home := addScripts(t, s)
	mustDo(t, s, RemoveUser{User: leaver})
	if left := mustDo(t, s, LeftScripts{}); exists(home) || len(left) > 0 {
		t.Errorf("scripts in place: %t; reserved: %v", exists(home), left)
	}
}

// TestNameTakenAfterItsCheck: the scripts belong to a user whom another request has just added.
func TestNameTakenAfterItsCheck(t *testing.T) {
	s := newService(t)
	mustDo(t, s, NewUser{Name: leaver})
	home := addScripts(t, s)
	if err := s.setAsideUnlisted(t.Context(), stayer, []string{leaver}); err != nil || !exists(home) {
		t.Errorf("got %v, scripts in place: %t", err, exists(home))
	}
}

// A storeWithoutEntries cannot change entries.
type storeWithoutEntries struct{ mailstore.Store }

func (storeWithoutEntries) ChangeEntry(context.Context, string, mailbox.AccountID, string, mailstore.EntryChange) error {
	return &mailbox.Error{Kind: mailbox.Unavailable, Op: "change entry"}
}

// TestNoReleaseWithoutReservation: otherwise the name's next owner would inherit the scripts.
func TestNoReleaseWithoutReservation(t *testing.T) {
	s := newService(t)
	mustDo(t, s, NewUser{Name: leaver})
	addScripts(t, s)
	s.Store = storeWithoutEntries{s.Store}
	_, err := s.Do(t.Context(), RemoveUser{User: leaver})
	if _, missing := s.Store.User(t.Context(), leaver); err == nil || missing != nil {
		t.Errorf("got %v, and for the user: %v", err, missing)
	}
}

// TestRefusedDomainGetsNoRights: a reserved name stops a renaming before its first step.
func TestRefusedDomainGetsNoRights(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	s.ScriptNodes = scriptsOn(map[string]bool{"n1": true})
	mustDo(t, s, NewUser{Name: leaver})
	mustDo(t, s, RemoveUser{User: leaver})
	owner := mustDo(t, s, NewUser{Name: "ann@old.example"}).Account
	inbox, err := s.Store.Lookup(ctx, owner, mailbox.Inbox)
	if err == nil {
		toDomain := mailbox.Grantee{Group: "@old.example"}
		err = s.Store.ChangeRights(ctx, mailbox.RightsChange{Mailbox: inbox.ID, Owner: owner, To: toDomain, Add: mailbox.AllRights})
	}
	if err != nil {
		t.Fatal(err)
	}
	_, refusal := s.Do(ctx, RenameDomain{User: "@old.example", To: "@example.org"})
	acl, err := s.Store.ACL(ctx)
	if !hasCode(refusal, CodeScriptsLeft) || len(acl.Grants) != 1 || err != nil {
		t.Errorf("got %v, the rights %+v, %v", refusal, acl.Grants, err)
	}
}

// A precededStore lets another request run before it writes a list.
type precededStore struct {
	auth.UserStore
	precede func()
}

func (s precededStore) WriteUsers(ctx context.Context, list []mailbox.UserWrite) error {
	s.precede()
	return s.UserStore.WriteUsers(ctx, list)
}

// TestNamesChangedBeforeTheWrite: an import would release names that it has not reserved, or change another account.
func TestNamesChangedBeforeTheWrite(t *testing.T) {
	for name, others := range map[string][]step{
		"another alias":   {stepOf(AddAliases{User: leaver, Aliases: []string{"sales@example.org"}})},
		"another account": {stepOf(RemoveUser{User: leaver}), stepOf(NewUser{Name: leaver})},
	} {
		s := newService(t)
		mustDo(t, s, NewUser{Name: leaver})
		store := guardedStore{guard: &scriptGuard{s: s}, UserStore: precededStore{accounts{s.Store}, func() {
			for _, other := range others {
				if err := other(t.Context(), s); err != nil {
					t.Fatal(err)
				}
			}
		}}}
		change := mailbox.UserChange{Aliases: &[]string{"late@example.org"}}
		if err := store.WriteUsers(t.Context(), []mailbox.UserWrite{{Name: leaver, Change: change}}); !errors.Is(err, errOvertaken) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestUnreachableScripts: a server that cannot move scripts removes the user, and keeps the name reserved.
func TestUnreachableScripts(t *testing.T) {
	s := newService(t)
	addScripts(t, s)
	if err := os.WriteFile(filepath.Join(s.Scripts().Root, ".removed"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	mustDo(t, s, NewUser{Name: leaver})
	mustDo(t, s, RemoveUser{User: leaver})
	_, err := s.Do(t.Context(), NewUser{Name: leaver})
	if !hasCode(err, CodeScriptsLeft) {
		t.Errorf("got %v", err)
	}
	mustDo(t, s, RestoreUser{User: leaver})
}

// TestUnlistedScripts: a program's new user gets no scripts that the store does not know of. An import keeps them.
func TestUnlistedScripts(t *testing.T) {
	s := newService(t)
	addScripts(t, s)
	obstacle := filepath.Join(s.Scripts().Root, ".removed")
	if err := os.WriteFile(obstacle, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := (Provisioner{s: s}).Add(t.Context(), leaver, Settings{}); !hasCode(err, CodeScriptsLeft) {
		t.Errorf("while they cannot be moved: got %v", err)
	}

	s = newService(t)
	home := addScripts(t, s)
	if _, err := (Provisioner{s: s}).Add(t.Context(), leaver, Settings{}); err != nil || exists(home) {
		t.Errorf("got %v, scripts in place: %t", err, exists(home))
	}

	s = newService(t)
	home = addScripts(t, s)
	if err := importing(auth.ListedUser{Name: leaver})(t.Context(), s); err != nil || !exists(home) {
		t.Errorf("after an import: got %v, scripts in place: %t", err, exists(home))
	}
}

// TestOwnLinkStays: an administrator may link an alias to its user's scripts before a program adds it.
func TestOwnLinkStays(t *testing.T) {
	s := newService(t)
	home := addScripts(t, s)
	link := filepath.Join(filepath.Dir(home), "sales")
	if err := os.Symlink("ann", link); err != nil {
		t.Fatal(err)
	}
	u := mustDo(t, s, NewUser{Name: leaver})
	aliases := Settings{Aliases: &[]string{"sales@example.org"}}
	_, err := Provisioner{s: s}.Change(t.Context(), Target{User: leaver, Account: u.Account}, aliases)
	if err != nil || !exists(link) {
		t.Errorf("got %v, the link is in place: %t", err, exists(link))
	}
}

// TestImpossiblePaths: a name that can have no directory has no scripts, and holds up no other name.
func TestImpossiblePaths(t *testing.T) {
	s := newService(t)
	addScripts(t, s)
	if err := os.WriteFile(filepath.Join(s.Scripts().Root, "spam.sieve"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{strings.Repeat("x", 300) + "@example.org", "a@spam.sieve"} {
		mustDo(t, s, NewUser{Name: name})
		mustDo(t, s, RemoveUser{User: name})
	}
	if err := s.SetAsideScripts(t.Context(), s.Scripts()); err != nil {
		t.Error(err)
	}
}

// TestNoScriptsNoReservation: without Sieve, the store keeps no list of former names.
func TestNoScriptsNoReservation(t *testing.T) {
	s := newService(t)
	s.ScriptNodes = scriptsOn(map[string]bool{"n1": false})
	mustDo(t, s, NewUser{Name: leaver})
	mustDo(t, s, RemoveUser{User: leaver})
	if left := mustDo(t, s, LeftScripts{}); len(left) > 0 {
		t.Errorf("reserved: %v", left)
	}
}

// TestSimultaneousAliasChanges: adding or removing one alias undoes no other change.
func TestSimultaneousAliasChanges(t *testing.T) {
	s := newService(t)
	mustDo(t, s, NewUser{Name: "ann", Aliases: []string{"a", "b", "c"}})
	var changes sync.WaitGroup
	for _, change := range []step{
		stepOf(AddAliases{User: "ann", Aliases: []string{"d"}}), stepOf(AddAliases{User: "ann", Aliases: []string{"e", "c"}}),
		stepOf(RemoveAliases{User: "ann", Aliases: []string{"a"}}), stepOf(RemoveAliases{User: "ann", Aliases: []string{"b", "x"}}),
	} {
		changes.Go(func() {
			if err := change(t.Context(), s); err != nil {
				t.Error(err)
			}
		})
	}
	changes.Wait()
	got := mustDo(t, s, ListUsers{})[0].Aliases
	if !slices.Equal(got, []string{"c", "d", "e"}) {
		t.Errorf("got %v", got)
	}
}
