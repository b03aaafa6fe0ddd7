package postgres

import (
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// PostgreSQL keeps the plans that it has made for empty tables. With such a plan, reading one
// message must not read the other messages of the account.
func TestPlansForEmptyTables(t *testing.T) {
	s := open(t, Options{Connections: 1})
	_, inbox := addAccount(t, s, "ada")
	queries := []stmt{
		{SQL: bodyQuery, Args: []any{inbox[:], int64(7)}},
		{SQL: pageQuery(^mailstore.Fields(0), mailstore.Filter{}), Args: []any{inbox[:], []int64{7}, []int64{7}, int64(10)}},
		{SQL: pageQuery(mailstore.FieldFlags, mailstore.Filter{}), Args: []any{inbox[:], []int64{7}, []int64{7}, int64(10)}},
	}
	for _, q := range queries {
		if err := s.readAll(t.Context(), "plan", []stmt{q}); err != nil {
			t.Fatal(err)
		}
	}
	d := receiveMail(t, s, mail(1, 1000))
	defer d.Discard()
	for range 200 {
		if _, err := s.Append(t.Context(), inbox, []mailstore.Incoming{{Draft: d}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, q := range queries {
		rows := 0
		q.Scan = func(records.Row) error { rows++; return nil }
		var read []int64
		count := stmt{
			SQL: `SELECT sum(coalesce(idx_tup_fetch, 0) + seq_tup_read)::bigint FROM pg_stat_xact_user_tables WHERE relname IN ('mailboxes', 'messages', 'bodies')`,
			Scan: func(r records.Row) error {
				read = append(read, 0)
				return r.Scan(&read[len(read)-1])
			},
		}
		if err := s.readAll(t.Context(), "count rows", []stmt{count, q, count}); err != nil {
			t.Fatal(err)
		}
		if n := read[1] - read[0]; rows != 1 || n < 2 || n > 3 {
			t.Errorf("%d rows read for %d rows: %.100s", n, rows, q.SQL)
		}
	}
	if b := body(t, s, inbox, imap.UID(7)); len(b) < 1000 {
		t.Errorf("body of %d bytes", len(b))
	}
}

// addUserRows adds the rows that a list of users reads, which is much faster than adding whole accounts.
func addUserRows(t testing.TB, s *Store, count int) {
	const add = `WITH added AS (
			INSERT INTO accounts (id, uidvalidity, storage, messages)
			SELECT decode(md5(i::text), 'hex'), 0, 0, 0 FROM generate_series(1, $1::bigint) i RETURNING account
		), named AS (
			INSERT INTO names (name, username) SELECT account || '@example.org', account || '@example.org' FROM added
		)
		INSERT INTO users (name, account, password, disabled, admin, created)
		SELECT account || '@example.org', account, '', false, false, 0 FROM added`
	if err := s.exec(t.Context(), "add users", add, int64(count)); err != nil {
		t.Fatal(err)
	}
}

// TestPlanForUserPages: a page reads no other users, with the plan for empty tables and with that for full ones.
func TestPlanForUserPages(t *testing.T) {
	const users, limit = 5000, 10
	s := open(t, Options{Connections: 1})
	page := stmt{SQL: records.UserPageQuery, Args: []any{"4", int64(limit)}, Scan: func(records.Row) error { return nil }}
	rowsRead := func() int64 {
		var sums []int64
		count := stmt{
			SQL: `SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class
				WHERE relnamespace = current_schema()::regnamespace AND relkind IN ('r', 'i')`,
			Scan: records.Column(&sums),
		}
		if err := s.readAll(t.Context(), "count rows", []stmt{count, page, count}); err != nil {
			t.Fatal(err)
		}
		return sums[1] - sums[0]
	}
	rowsRead()
	addUserRows(t, s, users)
	planned := rowsRead()
	if err := s.exec(t.Context(), "analyze", `ANALYZE users, names, accounts`); err != nil {
		t.Fatal(err)
	}
	for plan, n := range map[string]int64{"empty": planned, "full": rowsRead()} {
		if n < limit || n > 10*limit {
			t.Errorf("plan for %s tables: %d rows read for %d users", plan, n, limit)
		}
	}
}

// The feed has the events of a week. Each query for a page of them would visit all.
func TestCheckReadsFeedWithoutPages(t *testing.T) {
	const pages = 20
	s := open(t, Options{})
	event := feedcodec.Encode(mailbox.Event{Kind: mailbox.EventQuotaChanged})
	exec(t, s.o.URL, `INSERT INTO feed (event) SELECT $1 FROM generate_series(1, $2::bigint)`, event, pages*checkStep)
	c := &checker{s: s, ctx: t.Context(), report: func(f mailstore.Finding) { t.Error(f.What) }}
	before := s.pool.Stat().AcquireCount()
	if err := c.feed(); err != nil {
		t.Fatal(err)
	}
	queries := s.pool.Stat().AcquireCount() - before
	if queries < 1 || queries >= pages { // the store's background work makes some too, and more on a slow machine
		t.Errorf("%d queries for %d pages of events", queries, pages)
	}
}
