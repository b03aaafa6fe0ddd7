package admin

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	leaver = "ann@example.org"
	stayer = "bob@example.org"
)

// outcome returns "ok", the code of an error, "invalid", or "unavailable".
func outcome(err error) string {
	coded, ok := errors.AsType[*CodedError](err)
	switch {
	case err == nil:
		return "ok"
	case ok:
		return string(coded.Code)
	case mailbox.KindOf(err) == mailbox.Cannot:
		return "invalid"
	case mailbox.KindOf(err) == mailbox.Unavailable:
		return "unavailable"
	}
	return err.Error()
}

func errorOf[T any](_ T, err error) error { return err }

// addTarget adds a user as an administrator does.
func addTarget(t *testing.T, s *Service, name string, aliases ...string) Target {
	t.Helper()
	return Target{name, mustDo(t, s, NewUser{Name: name, Aliases: aliases}).Account}
}

// accountChanges has each change of an existing account. The order suits a user without app passwords.
var accountChanges = []struct {
	name string
	run  func(context.Context, Provisioner, Target) error
}{
	{"password", func(ctx context.Context, p Provisioner, t Target) error {
		return errorOf(p.Change(ctx, t, Settings{Password: new("late")}))
	}},
	{"quota", func(ctx context.Context, p Provisioner, t Target) error {
		return errorOf(p.Change(ctx, t, Settings{StorageLimit: new(int64(5))}))
	}},
	{"aliases", func(ctx context.Context, p Provisioner, t Target) error {
		return errorOf(p.Change(ctx, t, Settings{Aliases: &[]string{"late@example.org"}}))
	}},
	{"issue", func(ctx context.Context, p Provisioner, t Target) error {
		return errorOf(p.AddAppPassword(ctx, t, mailbox.AppPassword{Name: "late"}))
	}},
	{"revoke", func(ctx context.Context, p Provisioner, t Target) error { return p.RevokeAppPassword(ctx, t, "phone") }},
	{"lock", func(ctx context.Context, p Provisioner, t Target) error { return errorOf(p.SetLock(ctx, t, true)) }},
	{"remove", func(ctx context.Context, p Provisioner, t Target) error { return p.Remove(ctx, t) }},
}

// An conflictingStore calls overtake before one of the lookups and writes of users.
type conflictingStore struct {
	mailstore.Store
	calls    int // left until then
	overtake func()
}

func (s *conflictingStore) count() {
	s.calls--
	if s.calls == 0 {
		s.overtake()
	}
}

func (s *conflictingStore) User(ctx context.Context, name string) (mailbox.User, error) {
	s.count()
	return s.Store.User(ctx, name)
}

func (s *conflictingStore) UserByAccount(ctx context.Context, account mailbox.AccountID) (mailbox.User, error) {
	s.count()
	return s.Store.UserByAccount(ctx, account)
}

func (s *conflictingStore) UpdateUser(ctx context.Context, account mailbox.AccountID, c mailbox.UserChange) error {
	s.count()
	return s.Store.UpdateUser(ctx, account, c)
}

func (s *conflictingStore) WriteUsers(ctx context.Context, list []mailbox.UserWrite, boxes []mailstore.NewMailbox) error {
	s.count()
	return s.Store.WriteUsers(ctx, list, boxes)
}

func (s *conflictingStore) RemoveUser(ctx context.Context, account mailbox.AccountID, check func(mailbox.User) error) error {
	s.count()
	return s.Store.RemoveUser(ctx, account, check)
}

// TestLateRequests lets the name lose its user before each single step of each change.
func TestLateRequests(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	heirs := map[string]*NewUser{"nobody": nil, "a user": {Name: leaver}, "an alias": {Name: stayer, Aliases: []string{leaver}}}
	for heirName, heir := range heirs {
		for _, change := range accountChanges {
			for calls := 1; ; calls++ {
				target := addTarget(t, s, leaver)
				mustDo(t, s, AddAppPassword{User: leaver, Name: "phone"})
				var want AccountPage
				store := &conflictingStore{Store: s.Store, calls: calls, overtake: func() {
					mustDo(t, s, RemoveUser{User: leaver})
					if heir != nil {
						mustDo(t, s, *heir)
						mustDo(t, s, AddAppPassword{User: heir.Name, Name: "phone"})
					}
					want, _ = s.Provisioner().List(ctx, "", "", 9)
				}}
				late := *s
				late.Store = store
				late.Accounts = s.Accounts.Wrap(func(auth.UserStore) auth.UserStore { return accounts{store} })
				err := change.run(ctx, late.Provisioner(), target)
				got, _ := s.Provisioner().List(ctx, "", "", 9)
				for _, a := range got.Users {
					mustDo(t, s, RemoveUser{User: a.Name})
				}
				if store.calls > 0 { // the change has ended undisturbed
					if err != nil {
						t.Errorf("%s: %v", change.name, err)
					}
					break
				}
				code := CodeOtherAccount
				if heir == nil {
					code = CodeNoSuchUser
				}
				if !hasCode(err, code) || strings.Contains(err.Error(), stayer) || !reflect.DeepEqual(got, want) {
					t.Errorf("%s, for %s at call %d: got %v and %+v, want %s and %+v", change.name, heirName, calls, err, got, code, want)
				}
			}
		}
	}
}

// fakeSources have users by the domain of the name.
type fakeSources struct{ Sources }

func (fakeSources) Serving(string) string { return "staff" }

func (fakeSources) PasswordOf(_ context.Context, name string, _ bool) (auth.SourcePassword, error) {
	switch mailbox.DomainQuota(name) {
	case "@known.example":
		return auth.SourcePassword{Source: "staff", Confirmed: true}, nil
	case "@unsure.example":
		return auth.SourcePassword{Source: "staff"}, nil
	case "@down.example":
		return auth.SourcePassword{Source: "staff"}, &mailbox.Error{Kind: mailbox.Unavailable}
	}
	return auth.SourcePassword{}, nil
}

func (fakeSources) Allows(context.Context, string, string) (bool, error) { return true, nil }

func (f fakeSources) AccountName(ctx context.Context, name string) (string, error) {
	p, err := f.PasswordOf(ctx, name, true)
	if p.Source == "" {
		return "", &mailbox.Error{Kind: mailbox.NonExistent}
	}
	return name, err
}

// TestNamesManagedElsewhere tries each request for each place that may decide on a name.
func TestNamesManagedElsewhere(t *testing.T) {
	const ok, other, down, busy = "ok", "managed_elsewhere", "unavailable", "migrating"
	routes := map[string]LoginRoute{
		"@backend.example": {Upstream: "d", Backend: "d"},
		"@allow.example":   {Upstream: "d", Backend: "d", Bridge: auth.MasterAllow},
		"@require.example": {Upstream: "d", Bridge: auth.MasterRequire},
	}
	for domain, want := range map[string][]string{
		// Add with only a name, and with a password; as an alias; remove; then accountChanges, in which the user is locked.
		"@local.example":     {ok, ok, ok, ok, ok, ok, ok, ok, ok, ok, ok},
		"@known.example":     {other, other, other, other, other, ok, ok, ok, ok, ok, other},
		"@unsure.example":    {other, other, other, ok, other, ok, ok, ok, ok, ok, other},
		"@down.example":      {down, down, down, down, down, ok, ok, ok, ok, ok, down},
		"@backend.example":   {other, other, other, other, other, other, other, other, ok, other, other},
		"@allow.example":     {ok, other, other, ok, other, other, other, ok, ok, other, ok},
		"@require.example":   {ok, other, other, ok, other, other, other, ok, ok, ok, ok},
		"@migrating.example": {busy, busy, busy, busy, busy, busy, busy, busy, ok, ok, busy},
	} {
		ctx := t.Context()
		s := newService(t)
		s.Sources = fakeSources{}
		s.LoginRoute = func(name string) LoginRoute { return routes[mailbox.DomainQuota(name)] }
		s.RecordEffect = func(_ context.Context, name string) (migrationplan.Effect, error) {
			return migrationplan.Effect{Unfinished: strings.HasSuffix(name, "@migrating.example")}, nil
		}
		p := s.Provisioner()
		got := []string{
			outcome(errorOf(p.Add(ctx, "a"+domain, Settings{}))),
			outcome(errorOf(p.Add(ctx, "b"+domain, Settings{Password: new("secret")}))),
			outcome(errorOf(p.Add(ctx, stayer, Settings{Aliases: &[]string{"c" + domain}}))),
			outcome(p.Remove(ctx, addTarget(t, s, "d"+domain))),
		}
		target := addTarget(t, s, "e"+domain)
		for _, change := range accountChanges {
			got = append(got, outcome(change.run(ctx, p, target)))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s:\n got %v\nwant %v", domain, got, want)
		}
	}
}

// TestNewNames: the same rules hold for a login name and for an alias.
func TestNewNames(t *testing.T) {
	s := newService(t)
	var err error
	s.Names, err = auth.NewNormalizer(auth.NameOptions{Separators: "+"})
	if err != nil {
		t.Fatal(err)
	}
	p := s.Provisioner()
	addTarget(t, s, stayer, "help@example.org", "ceo@müller.example", "cfo@xn--mller-kva.example")
	mustDo(t, s, NewUser{Name: "root@example.org", Admin: true})
	ann := addTarget(t, s, leaver, "*@example.org")
	for name, want := range map[string]string{
		"Bob@example.org": "name_taken", "help@example.org": "name_taken", "bob+bank@example.org": "name_taken", "help+x@example.org": "name_taken",
		"ceo@xn--mller-kva.example": "name_taken", "cfo+x@müller.example": "name_taken",
		"root@example.org": "protected", "shared@new.example": "protected", "shared+team@example.org": "protected",
		"a/b@example.org": "invalid", "a／b@example.org": "invalid", "a?@example.org": "invalid", "*@new.example": "invalid",
		".a@example.org": "invalid", "a@../b": "invalid", "": "invalid", "a<b@example.org": "invalid",
	} {
		for _, err := range []error{
			errorOf(p.Add(t.Context(), name, Settings{})),
			errorOf(p.Add(t.Context(), "new@example.org", Settings{Aliases: &[]string{name}})),
			errorOf(p.Change(t.Context(), ann, Settings{Aliases: &[]string{name}})),
		} {
			if outcome(err) != want || strings.HasPrefix(name, "help") && strings.Contains(err.Error(), "bob") {
				t.Errorf("%q: got %v, want %s", name, err, want)
			}
		}
	}
	aliases := []string{"*@example.org", "ann+bank@example.org", "ann@müller.example", "ann@xn--mller-kva.example"}
	a, err := p.Change(t.Context(), ann, Settings{Aliases: &aliases})
	if err != nil || !slices.Equal(a.Aliases, aliases) {
		t.Errorf("a present catch-all, and a part of the own mail: got %v, %v", a.Aliases, err)
	}
}

// TestLengthOfNames: the limits are those of RFC 5321 §4.5.3.1.
func TestLengthOfNames(t *testing.T) {
	p := newService(t).Provisioner()
	local := strings.Repeat("a", 64)
	domain := "@" + strings.Repeat(strings.Repeat("d", 60)+".", 3)
	for name, want := range map[string]string{
		local + "@example.org": "ok", local + "a@example.org": "invalid",
		local + domain + "abcdef": "ok", local + domain + "abcdefg": "invalid",
	} {
		if _, err := p.Add(t.Context(), name, Settings{}); outcome(err) != want {
			t.Errorf("%d bytes: got %v, want %s", len(name), err, want)
		}
	}
}

// TestInvalidDomains: no pattern or address lists the accounts of other domains.
func TestInvalidDomains(t *testing.T) {
	p := newService(t).Provisioner()
	for _, domain := range []string{"*", "*.org", "example.or?", "ann@example.org", "@example.org", "a b"} {
		if _, err := p.List(t.Context(), domain, "", 9); outcome(err) != "invalid" {
			t.Errorf("%q: got %v", domain, err)
		}
	}
}

// TestMissingUserOfBackend: a program must not conclude that a user on a backend is gone.
func TestMissingUserOfBackend(t *testing.T) {
	s := newService(t)
	for _, row := range []struct {
		route LoginRoute
		want  Code
	}{
		{LoginRoute{}, CodeNoSuchUser},
		{LoginRoute{Upstream: "d", Backend: "d"}, CodeManagedElsewhere},
		{LoginRoute{Upstream: "d", Bridge: auth.MasterAllow}, CodeNoSuchUser},
	} {
		s.LoginRoute = func(string) LoginRoute { return row.route }
		if _, err := s.Provisioner().Get(t.Context(), leaver); !hasCode(err, row.want) {
			t.Errorf("%+v: got %v", row, err)
		}
	}
}

// TestGivenNamesLoseRights: only a request that succeeds revokes rights, and only those of its new names.
func TestGivenNamesLoseRights(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	bob := addTarget(t, s, stayer)
	ann := addTarget(t, s, leaver, "kept@example.org")
	inbox, err := s.Store.Lookup(ctx, bob.Account, mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"kept@example.org", "left@example.org", "other@example.org"} {
		c := mailbox.RightsChange{Mailbox: inbox.ID, Owner: bob.Account, To: mailbox.Grantee{Group: name}, Add: mailbox.AllRights}
		if err := s.Store.ChangeRights(ctx, c); err != nil {
			t.Fatal(err)
		}
	}
	for _, row := range []struct{ aliases, outcome, grantees string }{
		{"kept left bob", "name_taken", "kept left other"},
		{"kept left", "ok", "kept other"},
	} {
		aliases := strings.Fields(strings.ReplaceAll(row.aliases+" ", " ", "@example.org "))
		_, refusal := s.Provisioner().Change(ctx, ann, Settings{Aliases: &aliases})
		acl, err := s.Store.ACL(ctx)
		var grantees []string
		for _, g := range acl.Grants {
			grantees = append(grantees, strings.TrimSuffix(g.To.Group, "@example.org"))
		}
		slices.Sort(grantees)
		if outcome(refusal) != row.outcome || strings.Join(grantees, " ") != row.grantees || err != nil {
			t.Errorf("%+v: got %v, rights of %v, %v", row, refusal, grantees, err)
		}
	}
}

// TestSameSettingsAgain: a repetition writes nothing, and so ends no session. The lock stays.
func TestSameSettingsAgain(t *testing.T) {
	ctx := t.Context()
	s := newService(t)
	for name, c := range map[string]Settings{
		"ann": {Password: new("secret"), Aliases: &[]string{"B", "a", "ann"}, StorageLimit: new(int64(-1)), Disabled: new(false)},
		"cyd": {PasswordHash: new("{SSHA}c2VjcmV0c2VjcmV0c2VjcmV0MTJzYWx0"), StorageLimit: new(int64(7)), Disabled: new(true)},
	} {
		added, err := s.Provisioner().Add(ctx, name, c)
		if err != nil {
			t.Fatal(err)
		}
		mustDo(t, s, LockUser{User: name})
		added.Locked = true
		unwritable := *s
		unwritable.Accounts = s.Accounts.Wrap(func(store auth.UserStore) auth.UserStore { return unwritableStore{store} })
		account, _ := mailbox.ParseAccountID(added.ID)
		got, err := unwritable.Provisioner().Change(ctx, Target{name, account}, c)
		if diff := cmp.Diff(added, got); diff != "" || err != nil || got.StorageLimit != *c.StorageLimit {
			t.Errorf("%s: %v, limit %d\n%s", name, err, got.StorageLimit, diff)
		}
	}
}

type unwritableStore struct{ auth.UserStore }

func (unwritableStore) WriteUsers(_ context.Context, list []mailbox.UserWrite) error {
	return fmt.Errorf("unexpected write: %+v", list)
}

// TestAccountPages: protected users neither appear, nor shorten a page, nor make an empty page follow.
func TestAccountPages(t *testing.T) {
	s := newService(t)
	for name := range strings.FieldsSeq("a@x b1@x b2@x b3@x b4@x c@y d@x e@x shared@x") {
		mustDo(t, s, NewUser{Name: name, Admin: name[0] == 'b'})
	}
	for domain, want := range map[string]string{"": "a@x c@y | d@x e@x | ", "X": "a@x d@x | e@x | ", "z": "| "} {
		got := ""
		for after, more := "", true; more; {
			page, err := s.Provisioner().List(t.Context(), domain, after, 2)
			if err != nil {
				t.Fatal(err)
			}
			for _, a := range page.Users {
				got += a.Name + " "
			}
			got += "| "
			after, more = page.Next, page.Next != ""
		}
		if got != want {
			t.Errorf("domain %q: got %q, want %q", domain, got, want)
		}
	}
}

func TestAppPasswordLimit(t *testing.T) {
	s := newService(t)
	ann := addTarget(t, s, leaver)
	issue := func(name string) string {
		return outcome(errorOf(s.Provisioner().AddAppPassword(t.Context(), ann, mailbox.AppPassword{Name: name})))
	}
	for i := range maxAppPasswords {
		if got := issue(fmt.Sprint(i)); got != "ok" {
			t.Fatalf("password %d: %s", i, got)
		}
	}
	got := []string{issue(" 7 "), issue("more"), outcome(s.Provisioner().RevokeAppPassword(t.Context(), ann, " 7 ")), issue("more")}
	if !slices.Equal(got, []string{"name_taken", "invalid", "ok", "ok"}) {
		t.Errorf("got %v", got)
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

func TestListHasBothSpellings(t *testing.T) {
	s := newService(t)
	want := []string{"a@müller.example", "b@xn--mller-kva.example", "c@müller.example"}
	for _, name := range append([]string{stayer}, want...) {
		mustDo(t, s, NewUser{Name: name})
	}
	for _, domain := range []string{"müller.example", "xn--mller-kva.example"} {
		var got []string
		for after := ""; len(got) == 0 || after != ""; {
			page, err := s.Provisioner().List(t.Context(), domain, after, 1)
			if err != nil || len(page.Users) != 1 {
				t.Fatalf("%+v, %v", page, err)
			}
			got = append(got, page.Users[0].Name)
			after = page.Next
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q", domain, got)
		}
	}
}
