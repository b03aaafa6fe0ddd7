package admin

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A damagedBackup cannot read the message with UID 2.
type damagedBackup struct{ mailstore.Store }

func (damagedBackup) Close() error { return nil }

func (b damagedBackup) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	if uid == 2 {
		return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: "read body"}
	}
	return b.Store.Body(ctx, box, uid)
}

// TestRestoreUserFromDamagedBackup checks that a restored user has all intact messages, each with
// its old SAVEDATE, and that the error names the damaged one.
func TestRestoreUserFromDamagedBackup(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	backup := newService(t).Store
	u, err := backup.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	must(err)
	inbox, err := backup.Lookup(ctx, u.Account, mailbox.Inbox)
	must(err)
	for range 3 {
		draft, err := backup.Receive(ctx, strings.NewReader("Subject: x\r\n\r\ny\r\n"), 100)
		must(err)
		_, err = backup.Append(ctx, inbox.ID, []mailstore.Incoming{{Draft: draft, Saved: day}})
		draft.Discard()
		must(err)
	}

	s := newService(t)
	s.OpenBackup = func(context.Context, string, time.Time) (mailstore.Store, error) { return damagedBackup{backup}, nil }
	_, err = s.Do(ctx, RestoreUserFrom{"/backup", time.Time{}, "ada", ""})
	if mailbox.KindOf(err) != mailbox.Corrupt || !strings.Contains(err.Error(), `mailbox "INBOX", UID 2`) {
		t.Errorf("restore: %v", err)
	}
	u, err = s.Store.User(ctx, "ada")
	must(err)
	inbox, err = s.Store.Lookup(ctx, u.Account, mailbox.Inbox)
	must(err)
	var uids imap.UIDSet
	for row, err := range rowsOf(ctx, s.Store, inbox.ID, uidsFrom(1), mailstore.FieldSaved) {
		must(err)
		uids.AddNum(row.UID)
		if !row.Saved.Equal(day) {
			t.Errorf("UID %d was saved %v, want %v", row.UID, row.Saved, day)
		}
	}
	if uids.String() != "1,3" || u.Disabled {
		t.Errorf("the user has the UIDs %s; disabled: %v", uids, u.Disabled)
	}
}

// TestRestoreUserSharedQuotas: a restored user returns to the shared quotas that still exist.
func TestRestoreUserSharedQuotas(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	backup := newService(t).Store
	u, err := backup.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	must(err)
	add := mailbox.SharedQuotaChange{Add: []mailbox.AccountID{u.Account}}
	must(backup.SetSharedQuota(ctx, "@family", add))
	must(backup.SetSharedQuota(ctx, "@removed", add))
	must(backup.SetSharedQuota(ctx, "@others", mailbox.SharedQuotaChange{}))

	s := newService(t)
	must(s.Store.SetSharedQuota(ctx, "@family", mailbox.SharedQuotaChange{}))
	must(s.Store.SetSharedQuota(ctx, "@others", mailbox.SharedQuotaChange{}))
	s.OpenBackup = func(context.Context, string, time.Time) (mailstore.Store, error) { return damagedBackup{backup}, nil }
	_, err = s.Do(ctx, RestoreUserFrom{Folder: "/backup", User: "ada"})
	must(err)
	u, err = s.Store.User(ctx, "ada")
	must(err)
	_, quotas, err := s.Store.AllQuotas(ctx, u.Account)
	must(err)
	if len(quotas) != 1 || quotas[0].Name != "@family" {
		t.Errorf("the user has the shared quotas %+v, want only @family", quotas)
	}
}

// TestRestoredRightsOfNames: a right that an owner has given to a name returns only for the same person.
func TestRestoredRightsOfNames(t *testing.T) {
	s := newAccountSite(t)
	backup := s.backup()
	owner, err := backup.User(t.Context(), archived)
	s.must(err)
	inbox, err := backup.Lookup(t.Context(), owner.Account, mailbox.Inbox)
	s.must(err)
	s.addUser(s.archive, "leaver@old.example", "sales@old.example", "vacant@old.example")
	returns := map[string]bool{
		"sales@old.example":   false, // has a next owner
		"vacant@old.example":  false, // may get one
		"waiting@old.example": true,
		"@old.example":        true,
	}
	for name := range returns {
		c := mailbox.RightsChange{Mailbox: inbox.ID, Owner: owner.Account, To: mailbox.Grantee{Group: name}, Add: mailbox.RightRead}
		s.must(backup.ChangeRights(t.Context(), c))
	}

	restored, err := s.Do(t.Context(), RestoreUserFrom{Folder: "/backup", User: archived})
	s.must(err)
	for name, want := range returns {
		grants, err := s.Store.GrantsTo(t.Context(), name)
		s.must(err)
		got := slices.ContainsFunc(grants, func(g mailbox.Grant) bool { return g.Owner == restored.Account })
		if got != want {
			t.Errorf("the right of %s has returned: %t", name, got)
		}
	}
}

// A quotalessBackup cannot read quotas.
type quotalessBackup struct{ damagedBackup }

func (quotalessBackup) Quota(context.Context, mailbox.AccountID) (mailbox.Quota, error) {
	return mailbox.Quota{}, &mailbox.Error{Kind: mailbox.Corrupt, Op: "read quota"}
}

func TestRestoreUserWithDamagedQuota(t *testing.T) {
	ctx := t.Context()
	backup := newService(t).Store
	if _, err := backup.AddUser(ctx, mailbox.User{Name: "ada"}, nil); err != nil {
		t.Fatal(err)
	}
	s := newService(t)
	s.OpenBackup = func(context.Context, string, time.Time) (mailstore.Store, error) {
		return quotalessBackup{damagedBackup{backup}}, nil
	}
	_, err := s.Do(ctx, RestoreUserFrom{Folder: "/backup", User: "ada"})
	if mailbox.KindOf(err) != mailbox.Corrupt {
		t.Errorf("restore: %v", err)
	}
	u, err := s.Store.User(ctx, "ada")
	if err != nil {
		t.Fatal(err)
	}
	if quota, err := s.Store.Quota(ctx, u.Account); err != nil || quota.Own {
		t.Errorf("the user does not have the default quota: %+v, %v", quota, err)
	}
}

func TestRestoreUserKeepsPrivateSeen(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	backup := newService(t).Store
	u, err := backup.AddUser(ctx, mailbox.User{Name: "ada"}, nil)
	must(err)
	for _, name := range []string{"News", "News/Common"} {
		_, err = backup.Create(ctx, u.Account, name, nil)
		must(err)
	}
	isPrivate := map[string]bool{"INBOX": true, "News": true, "News/Common": false}
	for name, private := range isPrivate {
		box, err := backup.Lookup(ctx, u.Account, name)
		must(err)
		must(backup.SetPrivateSeen(ctx, box.ID, private))
	}

	s := newService(t)
	s.OpenBackup = func(context.Context, string, time.Time) (mailstore.Store, error) { return damagedBackup{backup}, nil }
	_, err = s.Do(ctx, RestoreUserFrom{Folder: "/backup", User: "ada"})
	must(err)
	u, err = s.Store.User(ctx, "ada")
	must(err)
	for name, want := range isPrivate {
		box, err := s.Store.Lookup(ctx, u.Account, name)
		must(err)
		if box.PrivateSeen != want {
			t.Errorf("%s: PrivateSeen is %v, want %v", name, box.PrivateSeen, want)
		}
	}
}
