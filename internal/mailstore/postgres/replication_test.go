package postgres

import (
	"bytes"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// copySequences is the query of docs/guides/postgresql.md#move-the-mail-to-a-postgresql-server whose result sets all sequences on another
// server.
const copySequences = `SELECT coalesce(string_agg(format('SELECT setval(%L, %s);', format('%I.%I', schemaname, sequencename), last_value), ' '), '') FROM pg_sequences WHERE last_value IS NOT NULL`

// TestLogicalReplication moves a database to another server by logical replication, as for an upgrade
// of PostgreSQL. Replication copies no new tables, so the partitions of the feed that the old server
// has made since are missing.
func TestLogicalReplication(t *testing.T) {
	source, target := start(t, "wal_level=logical"), start(t)
	defer source.Close()
	defer target.Close()
	const name = "mail"
	create(t, source, name, "template0")
	create(t, target, name, "template0")
	files := blobs(t)
	s := open(t, Options{URL: source.URL(name), Blobs: files})
	_, inbox := addAccount(t, s, "ada@example.org")
	if err := s.SetSharedQuota(t.Context(), "@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: 1 << 20, Messages: -1}}); err != nil {
		t.Fatal(err)
	}
	add(t, s, inbox, mail(1, 500))

	dump, err := source.Tool("pg_dump", "--schema-only", "--format=custom", name).Output()
	if err != nil {
		t.Fatal(err)
	}
	restore := target.Tool("pg_restore", "--exit-on-error", "--dbname="+name)
	restore.Stdin = bytes.NewReader(dump)
	if out, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	exec(t, source.URL(name), `CREATE PUBLICATION starling FOR ALL TABLES`)
	exec(t, target.URL(name), `CREATE SUBSCRIPTION starling CONNECTION '`+source.URL(name)+`' PUBLICATION starling`)
	last := add(t, s, inbox, mail(2, 500))
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	end := one[string](t, source.URL(name), `SELECT pg_current_wal_lsn()::text`)
	eventually(t, func() bool {
		return one[bool](t, target.URL(name), `SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel`) &&
			one[bool](t, source.URL(name), `SELECT coalesce(bool_and(confirmed_flush_lsn >= '`+end+`'), false) FROM pg_replication_slots`)
	})
	exec(t, target.URL(name), one[string](t, source.URL(name), copySequences))
	exec(t, target.URL(name), `DROP SUBSCRIPTION starling`)
	for part := range strings.FieldsSeq(one[string](t, target.URL(name), `SELECT string_agg(name, ' ') FROM feed_parts`)) {
		exec(t, target.URL(name), `DROP TABLE `+part)
	}

	s = open(t, Options{URL: target.URL(name), Blobs: files})
	if uid := add(t, s, inbox, mail(3, 500)); uid <= last {
		t.Errorf("UID %d after %d", uid, last)
	}
	addAccount(t, s, "bob@example.org")
	list, err := s.SharedQuotaList(t.Context())
	if err != nil || len(list) != 1 || list[0].Usage.Messages != 3 || list[0].Accounts != 2 {
		t.Errorf("%+v, %v", list, err)
	}
	if list := check(t, s, true); len(list) > 0 {
		t.Errorf("findings: %+v", list)
	}
}
