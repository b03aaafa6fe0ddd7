package sqlite

import (
	"database/sql"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/pressly/goose/v3"

	"github.com/starling-mail/starling/mailbox"
)

// TestMigrateShared converts a store with a shared quota from schema 13. The quota's accounts and
// mailboxes must be counted.
func TestMigrateShared(t *testing.T) {
	t.Parallel()
	dir := unpack(t, "v1")
	db, err := sql.Open("sqlite", filepath.Join(dir, databaseName))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	files, err := fs.Sub(migrations, "migrations")
	if err != nil {
		t.Fatal(err)
	}
	p, err := goose.NewProvider(goose.DialectSQLite3, db, files, goose.WithDisableGlobalRegistry(true))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.UpTo(t.Context(), 13); err != nil {
		t.Fatal(err)
	}
	if _, err := db.Exec(`INSERT INTO shared_quotas (name, storage_limit, messages_limit, mailboxes_limit) VALUES ('@family', -1, -1, 0), ('@none', -1, -1, 0);
		INSERT INTO quota_members (account, name, domain) SELECT account, '@family', 0 FROM users`); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	s := open(t, Options{Dir: dir})
	list, err := s.SharedQuotaList(t.Context())
	if err != nil || len(list) != 2 || list[0].Accounts != 1 || list[0].Usage.Mailboxes != 1 || list[0].Usage.Messages != 2 {
		t.Errorf("%+v, %v", list, err)
	}
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("findings: %+v", list)
	}
}

// BenchmarkSharedQuota adds users to a domain with a shared quota. The time must not depend on the
// number of its users.
func BenchmarkSharedQuota(b *testing.B) {
	for _, users := range []int{100, 100_000} {
		b.Run(fmt.Sprint("users=", users), func(b *testing.B) {
			s := open(b, Options{})
			spoil(b, s, `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
				INSERT INTO accounts (id, uidvalidity, storage, messages) SELECT randomblob(16), 1, 0, 0 FROM n`, users)
			spoil(b, s, `INSERT INTO mailboxes (id, account, name, use, uidvalidity, uidnext, modseq, floor, recent_from, messages, unseen, deleted, size, deleted_size)
				SELECT randomblob(16), account, 'INBOX', '', 1, 1, 1, 0, 1, 0, 0, 0, 0, 0 FROM accounts`)
			spoil(b, s, `INSERT INTO users (name, account, password, disabled, admin, created) SELECT 'user' || account || '@example.org', account, '', 0, 0, 0 FROM accounts`)
			if err := s.SetSharedQuota(b.Context(), "@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: 1 << 40, Messages: -1, Mailboxes: 1 << 30}}); err != nil {
				b.Fatal(err)
			}
			n := 0
			for b.Loop() {
				n++
				account(b, s, fmt.Sprint("new", n, "@example.org"))
			}
		})
	}
}

// BenchmarkRights changes the rights on a mailbox, and reads those of its owner. The time must not
// depend on the number of other rights.
func BenchmarkRights(b *testing.B) {
	for _, users := range []int{100, 100_000} {
		b.Run(fmt.Sprint("users=", users), func(b *testing.B) {
			s := open(b, Options{})
			owner, box := account(b, s, "ada")
			guest, _ := account(b, s, "bob")
			spoil(b, s, `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
				INSERT INTO grants (mailbox, owner, member, user_group, rights) SELECT randomblob(16), randomblob(16), randomblob(16), '', 1 FROM n`, users)
			for b.Loop() {
				if err := s.ChangeRights(b.Context(), mailbox.RightsChange{Mailbox: box, Owner: owner, To: mailbox.Grantee{User: guest}, Add: mailbox.RightRead}); err != nil {
					b.Fatal(err)
				}
				if acl, err := s.ACLOf(b.Context(), []mailbox.AccountID{owner}); err != nil || len(acl.Grants) != 1 {
					b.Fatal(acl, err)
				}
			}
		})
	}
}
