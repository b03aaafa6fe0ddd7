package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/google/go-cmp/cmp"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	subject     = "ann@old.example"
	colleague   = "bob@other.example"
	removedUser = "gone@old.example"  // is removed
	archived    = "saved@old.example" // is only in the backup
)

// A write is an operation that changes the accounts of an accountSite.
type write struct {
	operation any
	name      string // that it works on
	run       func(context.Context, *Service) error
}

func writeOf[Out any](name string, o Operation[Out]) write {
	return write{o, name, func(ctx context.Context, s *Service) error {
		_, err := s.Do(ctx, o)
		return err
	}}
}

func accountWrites() []write {
	storage := &mailbox.QuotaLimits{Storage: 5 << 20, Messages: KeepLimit, Mailboxes: KeepLimit}
	scripts := NewScriptSet(map[string]string{"other": "discard;"}, "other")
	const newcomer = "new@old.example"
	return []write{
		writeOf(newcomer, NewUser{Name: newcomer, Password: "new-password"}),
		writeOf(subject, SetPassword{User: subject, Password: "new-password"}),
		writeOf(subject, SetPasswordHash{User: subject, Hash: "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}),
		writeOf(subject, RemovePassword{User: subject}),
		writeOf(subject, SetDisabled{User: subject, Disabled: true}),
		writeOf(subject, LockUser{User: subject}),
		writeOf(subject, SetAliases{User: subject, Aliases: []string{"a@old.example"}}),
		writeOf(subject, AddAliases{User: subject, Aliases: []string{"a@old.example"}}),
		writeOf(subject, RemoveAliases{User: subject, Aliases: []string{"sales@old.example"}}),
		writeOf(subject, AddAppPassword{User: subject, Name: "tablet"}),
		writeOf(subject, RevokeAppPassword{User: subject, Name: "phone"}),
		writeOf(newcomer, ImportUsers{Users: []auth.ListedUser{{Name: newcomer, Quota: storage}}, Existing: auth.SkipExisting}),
		writeOf(subject, ImportUsers{Users: []auth.ListedUser{{Name: subject, Admin: new(true)}}, Existing: auth.UpdateExisting}),
		writeOf(subject, RenameUser{User: subject, To: "smith@old.example"}),
		writeOf(subject, RenameDomain{User: "@old.example", To: "@new.example"}),
		writeOf(subject, RemoveUser{User: subject, Erased: true}),
		writeOf(removedUser, RestoreUser{User: removedUser}),
		writeOf(removedUser, DeleteRemoved{User: removedUser}),
		writeOf(archived, RestoreUserFrom{Folder: "/backup", User: archived}),
		writeOf(subject, PutScript{User: subject, Name: "other", Text: []byte("discard;")}),
		writeOf(subject, ActivateScript{User: subject, Name: "main"}),
		writeOf(subject, DeleteScript{User: subject, Name: "main"}),
		writeOf(subject, ImportScripts{User: subject, Scripts: scripts, Digest: "1", Replace: true}),
		writeOf(subject, SetVacation{User: subject}),
		writeOf(subject, SetForwarding{User: subject}),
		writeOf(subject, StopForwardings{User: subject}),
		writeOf(subject, MarkScriptsExported{User: subject}),
		writeOf(subject, AdoptScripts{User: subject, Scripts: scripts}),
		writeOf(subject, SetQuota{User: subject, Changes: storage}),
		writeOf(subject, SetSharedQuota{Name: "@old.example", Changes: storage}),
		writeOf(subject, RemoveSharedQuota{Name: "@old.example"}),
		writeOf(subject, ChangeRights{User: subject, Mailbox: mailbox.Inbox, Who: colleague, Add: "lr"}),
		writeOf(subject, ChangeRights{User: colleague, Mailbox: mailbox.Inbox, Who: subject, Remove: "lr"}),
		writeOf(subject, AnswerOffer{User: subject, Owner: colleague}),
		writeOf(subject, ChangeMembers{Name: "$team", Add: []string{subject}}),
		writeOf(subject, CreateShared{Domain: "old.example", Name: "Team"}),
		writeOf(subject, PrivateSeen{User: subject, Mailbox: mailbox.Inbox, Private: new(true)}),
	}
}

// otherWrites has the remaining operations that are no GET, by the reason why these tests leave them out.
var otherWrites = map[string]string{
	"only reads": `ExportUsers EffectiveRights CheckStore CheckGrant GetAccessToken GetDrainWait ListMigrations ExplainMigration
		GetWithdrawal Trace TestDevice changesSince`,
	"one commit for an account that it has looked up": "AddDevice RemoveDevice ResumeDevices ClaimScriptLink",
	"takes the ID of an account or a mailbox; package transfer tests the interruption of imports": `create createFor subscribe
		unsubscribe deleteMailbox addImportPart deleteImportPart adoptUIDs raiseModSeq changeFlags remove`,
	"works on the accounts that it has listed first, and has tests of its own": "MailWork IndexWork Recount MoveAccount",
	"concerns the whole store": `Erase ResumeCleanup StoreFormat BackUp BackupChecked ChangeEventGroup RemoveEventGroup
		RedeliverDead RemoveDead`,
	"concerns backends, which know only names": "PutGrant RemoveGrant ChangeServer MoveToServer DropDecisions BeginMigration ContinueMigration",
	"concerns the running server":              "Disconnect Unlock Drain Admit Leave Rebalance Reload AddKey UseKey RemoveKey",
}

// forEachWrite fails for an operation that neither list has.
func forEachWrite(t *testing.T, test func(*testing.T, write)) {
	known := strings.Fields(strings.Join(slices.Collect(maps.Values(otherWrites)), " "))
	for _, w := range accountWrites() {
		name := reflect.TypeOf(w.operation).Name()
		known = append(known, name)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, w)
		})
	}
	for _, h := range operations {
		if h.request != nil && !strings.HasPrefix(h.route, "GET ") && !slices.Contains(known, h.request.Name()) {
			t.Errorf("add %s to accountWrites or otherWrites", h.request.Name())
		}
	}
}

// An accountSite has users with everything that operations change.
type accountSite struct {
	*Service
	t       *testing.T
	direct  *Service // bypasses stepped
	stepped *steppedStore
	archive *Service // see backup
}

func newAccountSite(t *testing.T) *accountSite {
	direct := newService(t)
	direct.ScriptEditor = func() *filters.Editor { return &filters.Editor{Store: direct.Store} }
	stepped := &steppedStore{Store: direct.Store}
	s := &accountSite{t: t, direct: direct, stepped: stepped, Service: &Service{
		Store:        stepped,
		Names:        direct.Names,
		Accounts:     direct.Accounts.Wrap(func(auth.UserStore) auth.UserStore { return accounts{stepped} }),
		ScriptEditor: func() *filters.Editor { return &filters.Editor{Store: stepped} },
	}}
	s.OpenBackup = func(context.Context, string, time.Time) (mailstore.Store, error) {
		return &watchedBackup{Store: s.backup(), before: func(mailbox.ID, imap.UID) error { return nil }}, nil
	}
	s.addUser(direct, subject, "sales@old.example")
	s.addUser(direct, removedUser)
	owner := s.addUser(direct, colleague)
	s.must(writeOf("", RemoveUser{User: removedUser}).run(t.Context(), direct))
	s.must(writeOf("", SetSharedQuota{Name: "@old.example", Limits: &mailbox.Unlimited}).run(t.Context(), direct))
	inbox, err := direct.Store.Lookup(t.Context(), owner.Account, mailbox.Inbox)
	s.must(err)
	rights, err := mailbox.ParseRights("lr")
	s.must(err)
	for _, name := range []string{subject, "sales@old.example", "@old.example"} {
		c := mailbox.RightsChange{Mailbox: inbox.ID, Owner: owner.Account, To: mailbox.Grantee{Group: name}, Add: rights}
		s.must(direct.Store.ChangeRights(t.Context(), c))
	}
	return s
}

// backup returns a store with the user archived.
func (s *accountSite) backup() mailstore.Store {
	if s.archive == nil {
		s.archive = newService(s.t)
		s.archive.ScriptEditor = func() *filters.Editor { return &filters.Editor{Store: s.archive.Store} }
		s.addUser(s.archive, archived, "older@old.example")
	}
	return s.archive.Store
}

// addUser adds a user with a password, an app password, a script, settings and a mail.
func (s *accountSite) addUser(to *Service, name string, aliases ...string) mailbox.User {
	ctx := s.t.Context()
	for _, w := range []write{
		writeOf("", NewUser{Name: name, Password: "first-password", Aliases: aliases}),
		writeOf("", AddAppPassword{User: name, Name: "phone"}),
		writeOf("", PutScript{User: name, Name: "main", Text: []byte("keep;")}),
	} {
		s.must(w.run(ctx, to))
	}
	u, err := to.Store.User(ctx, name)
	s.must(err)
	editor := filters.Editor{Store: to.Store, CanSend: true}
	for _, c := range []filters.Change{filters.SetVacation{Text: "Away."}, filters.SetForwarding{To: []string{"a@example.com"}}} {
		_, err = editor.Apply(ctx, filters.Owner{Account: u.Account}, filters.Author{}, c)
		s.must(err)
	}
	inbox, err := to.Store.Lookup(ctx, u.Account, mailbox.Inbox)
	s.must(err)
	draft, err := to.Store.Receive(ctx, strings.NewReader("Subject: x\r\n\r\ny\r\n"), 100)
	s.must(err)
	defer draft.Discard()
	_, err = to.Store.Append(ctx, inbox.ID, []mailstore.Incoming{{Draft: draft}})
	s.must(err)
	return u
}

func (s *accountSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// describeUser returns all facts about one user that do not depend on chance.
func (s *accountSite) describeUser(u mailbox.User) (facts []string) {
	ctx, store := s.t.Context(), s.direct.Store
	add := func(values ...any) { facts = append(facts, u.Name+": "+fmt.Sprintln(values...)) }
	scheme := u.Hash()[:min(len(u.Hash()), 4)]
	add(u.Aliases, u.Admin, u.Disabled, u.Locked(), scheme, len(u.AppPasswords))
	q, err := store.Quota(ctx, u.Account)
	s.must(err)
	add(q.Limits, q.Own)
	boxes, err := store.List(ctx, u.Account)
	s.must(err)
	for _, b := range boxes {
		add(b.Name, b.Counts.Messages, b.Subscribed, b.PrivateSeen)
	}
	scripts, err := filters.Read(ctx, store, u.Account)
	s.must(err)
	add(scripts.Texts, scripts.Active)
	mark, err := markIn(ctx, store, u.Account)
	s.must(err)
	add("being restored:", mark != nil)
	acl, err := store.ACL(ctx)
	s.must(err)
	for _, g := range acl.Grants {
		if g.Owner == u.Account {
			add("shares with", g.ToName, g.To.Group, g.Rights)
		}
	}
	for _, m := range acl.Members {
		if m.User == u.Account {
			add("is in", m.Group)
		}
	}
	slices.Sort(facts)
	return facts
}

// describe returns the state of the whole site.
func (s *accountSite) describe() (facts []string) {
	ctx, store := s.t.Context(), s.direct.Store
	users, err := store.UserList(ctx)
	s.must(err)
	for _, u := range users {
		facts = append(facts, s.describeUser(u)...)
	}
	removed, err := store.RemovedUserList(ctx)
	s.must(err)
	quotas, err := store.SharedQuotaList(ctx)
	s.must(err)
	for _, q := range quotas {
		facts = append(facts, fmt.Sprint(q.Name, q.Limits))
	}
	return append(facts, fmt.Sprint(len(removed), " removed; erasure pending: ", erasurePending(ctx, store)))
}

// TestRepetitionFinishesOperation lets the store fail after each commit, and then lets the caller go instead.
func TestRepetitionFinishesOperation(t *testing.T) {
	forEachWrite(t, func(t *testing.T, w write) {
		undisturbed := newAccountSite(t)
		before := undisturbed.describe()
		undisturbed.must(w.run(t.Context(), undisturbed.Service))
		want := undisturbed.describe()
		if undisturbed.stepped.commits == 0 {
			t.Fatalf("steppedStore has seen no commit: %s", cmp.Diff(before, want))
		}
		for point := 1; point < undisturbed.stepped.commits; point++ {
			s := newAccountSite(t)
			s.stepped.before = func(commits int) error {
				if commits >= point {
					return &mailbox.Error{Kind: mailbox.Unavailable, Op: "commit"}
				}
				return nil
			}
			_ = w.run(t.Context(), s.Service) // it may ignore the failure of an optional write
			s.stepped.before = nil
			err := w.run(t.Context(), s.Service)
			if diff := cmp.Diff(want, s.describe()); diff != "" || err != nil {
				t.Errorf("after commit %d: %v\n%s", point, err, diff)
			}
		}
		if !changesOneUser(w.operation) {
			return
		}
		s := newAccountSite(t)
		ctx, hangUp := context.WithCancel(t.Context())
		s.stepped.before = func(int) error {
			hangUp()
			return nil
		}
		s.must(w.run(ctx, s.Service))
		hangUp()
	})
}

// TestInterruptedCallerBeginsNoChange: Ctrl-C came while the command was still opening the store.
func TestInterruptedCallerBeginsNoChange(t *testing.T) {
	forEachWrite(t, func(t *testing.T, w write) {
		if !changesOneUser(w.operation) {
			return
		}
		s := newAccountSite(t)
		ctx, interrupt := context.WithCancel(t.Context())
		interrupt()
		err := w.run(ctx, s.Service)
		if !errors.Is(err, context.Canceled) || s.stepped.commits > 0 {
			t.Errorf("%d commits, and the error %v", s.stepped.commits, err)
		}
	})
}

// TestNextOwnerIsUntouched gives the name to a new user before each commit.
func TestNextOwnerIsUntouched(t *testing.T) {
	forEachWrite(t, func(t *testing.T, w write) {
		for _, free := range []write{
			writeOf("", RemoveUser{User: w.name}),
			writeOf("", RenameUser{User: w.name, To: "former@third.example"}),
		} {
			for point, reached := 0, true; reached; point++ {
				s := newAccountSite(t)
				var next mailbox.User
				var want []string
				s.stepped.before = func(commits int) error {
					if commits == point && want == nil && free.run(t.Context(), s.direct) == nil {
						next = s.addUser(s.direct, w.name)
						want = s.describeUser(next)
					}
					return nil
				}
				_ = w.run(t.Context(), s.Service) // it may fail
				reached = s.stepped.commits > point
				if want == nil {
					continue
				}
				now, err := s.direct.Store.User(t.Context(), w.name)
				isInRenamedDomain := reflect.TypeOf(w.operation) == reflect.TypeFor[RenameDomain]()
				if err != nil && isInRenamedDomain { // that concerns all who have its names
					continue
				}
				s.must(err)
				if diff := cmp.Diff(want, s.describeUser(now)); diff != "" || now.Account != next.Account {
					t.Errorf("%T before commit %d:\n%s", free.operation, point+1, diff)
				}
			}
		}
	})
}

// TestCommandKeepsToItsAccount: the name gets a new owner between two operations.
func TestCommandKeepsToItsAccount(t *testing.T) {
	for _, remote := range []bool{false, true} {
		for _, isRenamed := range []bool{false, true} {
			s := newAccountSite(t)
			command := s.Service
			if remote {
				command = dial(t, NewHandler(command)).Service
			}
			command = command.ForCommand(new(Subjects))
			_, err := command.Mail(t.Context(), subject)
			s.must(err)
			free := writeOf("", RemoveUser{User: subject})
			if isRenamed {
				free = writeOf("", RenameUser{User: subject, To: "smith@old.example"})
			}
			s.must(free.run(t.Context(), s.direct))
			next := s.addUser(s.direct, subject)
			want := s.describeUser(next)

			_, err = command.Do(t.Context(), ChangeRights{User: subject, Mailbox: mailbox.Inbox, Who: colleague, Add: "lr"})
			if diff := cmp.Diff(want, s.describeUser(next)); diff != "" || (err == nil) != isRenamed {
				t.Errorf("remote %t, renamed %t: %v\n%s", remote, isRenamed, err, diff)
			}
			shared, _ := s.direct.Do(t.Context(), ListRights{User: "smith@old.example"})
			if isRenamed && len(shared) != 1 {
				t.Errorf("remote %t: the renamed user shares %v", remote, shared)
			}
		}
	}
}

func TestRightsOfNamesLeaveAndReturnWithUser(t *testing.T) {
	s := newAccountSite(t)
	s.must(writeOf("", ChangeRights{User: colleague, Mailbox: mailbox.Inbox, Who: "@old.example", Remove: "lr"}).run(t.Context(), s.direct))
	wantRights := func(who, want string) {
		t.Helper()
		got, err := s.Do(t.Context(), EffectiveRights{User: colleague, Mailbox: mailbox.Inbox, Who: who})
		if got != want || err != nil {
			t.Errorf("%s has the rights %q, want %q: %v", who, got, want, err)
		}
	}
	s.must(writeOf("", RemoveUser{User: subject}).run(t.Context(), s.Service))
	for _, name := range []string{subject, "sales@old.example"} {
		s.addUser(s.direct, name)
		wantRights(name, "")
	}
	s.must(writeOf("", RestoreUser{User: subject, As: "back@old.example"}).run(t.Context(), s.Service))
	wantRights("back@old.example", "lr")
}

func TestBackupOfIncompleteRestore(t *testing.T) {
	restore := writeOf("", RestoreUserFrom{Folder: "/backup", User: archived})
	for _, point := range []int{1, 5} {
		first := newAccountSite(t)
		first.stepped.before = func(commits int) error {
			if commits >= point {
				return &mailbox.Error{Kind: mailbox.Unavailable, Op: "commit"}
			}
			return nil
		}
		_ = restore.run(t.Context(), first.Service)

		second := newAccountSite(t)
		second.archive = first.direct
		err := restore.run(t.Context(), second.Service)
		if err == nil || !strings.Contains(err.Error(), "mail may be missing") {
			t.Errorf("after commit %d: %v", point, err)
		}
	}
}

// TestSearchGetsTheStoreItself: the node uses the index only for that store.
func TestSearchGetsTheStoreItself(t *testing.T) {
	s := newService(t)
	s.ParseKeys = func(_ string, in mailstore.Mail) (MailQuery, error) {
		if in != s.Store {
			t.Errorf("the search gets a %T", in)
		}
		return nil, nil
	}
	if err := s.Each(t.Context(), MailWork{Do: MailSearch, Keys: "ALL"}, func(MailReport) {}); err != nil {
		t.Error(err)
	}
}

// TestImportKeepsToCheckedAccounts: the name gets a new owner between the dry run and the import.
func TestImportKeepsToCheckedAccounts(t *testing.T) {
	const renamed = "smith@old.example"
	for isRenamed, free := range map[bool]write{
		false: writeOf("", RemoveUser{User: subject}),
		true:  writeOf("", RenameUser{User: subject, To: renamed}),
	} {
		s := newAccountSite(t)
		o := ImportUsers{Users: []auth.ListedUser{{Name: subject, Admin: new(true)}}, Existing: auth.UpdateExisting, Dry: true}
		checked, err := s.Do(t.Context(), o)
		s.must(err)
		s.must(free.run(t.Context(), s.direct))
		s.addUser(s.direct, subject)

		o.Dry = false
		o.Accounts = map[string]string{subject: checked[0].Account}
		_, err = s.Do(t.Context(), o)
		next, _ := s.Store.User(t.Context(), subject)
		former, _ := s.Store.User(t.Context(), renamed)
		if next.Admin || former.Admin != isRenamed || (err == nil) != isRenamed {
			t.Errorf("renamed %t: next owner %+v, former one %+v, %v", isRenamed, next, former, err)
		}
	}
}
