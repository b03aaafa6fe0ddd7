package sharded

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A picture is the whole content of an account.
type picture struct {
	user  mailbox.User
	quota mailbox.Quota
	list  []mailstore.Info
	boxes map[string]boxPicture
}

type boxPicture struct {
	snapshot mailstore.Snapshot
	rows     []mailstore.Row
	bodies   []string
	changes  []mailbox.Change // since about 16 of the modseqs, as far as the log reaches back
}

func take(t testing.TB, s *Store, name string) *picture {
	t.Helper()
	ctx := t.Context()
	u, err := s.User(ctx, name)
	if err != nil {
		t.Fatal(err)
	}
	p := &picture{user: u, boxes: make(map[string]boxPicture)}
	if p.quota, err = s.Quota(ctx, u.Account); err != nil {
		t.Fatal(err)
	}
	if p.list, err = s.List(ctx, u.Account); err != nil {
		t.Fatal(err)
	}
	for _, info := range p.list {
		if info.ID.IsZero() {
			continue
		}
		var b boxPicture
		snap, err := s.Snapshot(ctx, info.ID)
		if err != nil {
			t.Fatal(err)
		}
		b.snapshot = *snap
		const all = mailstore.FieldFlags | mailstore.FieldReceived | mailstore.FieldSize | mailstore.FieldEnvelope | mailstore.FieldStructure |
			mailstore.FieldPreview | mailstore.FieldIDs | mailstore.FieldSaved
		var page mailstore.Page
		if err := s.Page(ctx, info.ID, imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}, all, 100_000, &page); err != nil {
			t.Fatal(err)
		}
		b.rows = page.Rows
		for _, r := range page.Rows {
			body, err := s.Body(ctx, info.ID, r.UID)
			if err != nil {
				t.Fatal(err)
			}
			buf := make([]byte, body.Size())
			if _, err := body.ReadAt(buf, 0); err != nil {
				t.Fatal(err)
			}
			body.Close()
			b.bodies = append(b.bodies, string(buf))
		}
		for since := mailbox.ModSeq(0); since <= snap.ModSeq; since += 1 + snap.ModSeq/16 {
			c, ok, err := s.ChangesSince(ctx, info.ID, since)
			if err != nil {
				t.Fatal(err)
			}
			if ok {
				b.changes = append(b.changes, *c)
			}
		}
		p.boxes[info.Name] = b
	}
	return p
}

// same checks that two pictures are equal.
func same(t testing.TB, what string, got, want *picture) {
	t.Helper()
	if !reflect.DeepEqual(got.user, want.user) {
		t.Errorf("%s: user %+v, want %+v", what, got.user, want.user)
	}
	if !reflect.DeepEqual(got.quota, want.quota) {
		t.Errorf("%s: quota %+v, want %+v", what, got.quota, want.quota)
	}
	if !reflect.DeepEqual(got.list, want.list) {
		t.Errorf("%s: mailboxes %+v, want %+v", what, got.list, want.list)
	}
	for name, w := range want.boxes {
		g := got.boxes[name]
		for _, v := range []struct {
			what      string
			got, want any
		}{{"snapshot", g.snapshot, w.snapshot}, {"rows", g.rows, w.rows}, {"bodies", g.bodies, w.bodies}, {"changes", g.changes, w.changes}} {
			if !reflect.DeepEqual(v.got, v.want) {
				t.Errorf("%s: %s: %s: %.300s, want %.300s", what, name, v.what, fmt.Sprintf("%+v", v.got), fmt.Sprintf("%+v", v.want))
			}
		}
	}
}

// furnish adds a user on shard a, whose account has every kind of content.
func furnish(t testing.TB, s *Store, name string) mailbox.AccountID {
	t.Helper()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	accounts, boxes := spread(t, s, "a")
	account, inbox := accounts[0], boxes[0]
	users, err := s.UserList(ctx)
	must(err)
	i := slices.IndexFunc(users, func(u mailbox.User) bool { return u.Account == account })
	// User names cannot be changed, so the wanted name becomes an alias.
	must(s.UpdateUser(ctx, users[i].Account, mailbox.UserChange{Password: new("hash"), Admin: new(true), Aliases: &[]string{name, name + "-too"}}))
	must(s.SetQuota(ctx, account, &mailbox.QuotaLimits{Storage: 50_000_000, Messages: -1}))
	created := func(name string, use ...imap.MailboxAttr) mailbox.ID {
		t.Helper()
		b, err := s.Create(ctx, account, name, use)
		must(err)
		return b.ID
	}
	work, sent, gone := created("Work/Ärger"), created("Sent", imap.MailboxAttrSent), created("gone")
	empty := created("old/deep/er")
	must(s.AdoptUIDs(ctx, empty, 4711, 99))
	must(s.Subscribe(ctx, account, "Sent", true))
	must(s.Subscribe(ctx, account, "never was", true))
	n := 0
	fill := func(box mailbox.ID, count, size int, flags ...imap.Flag) {
		t.Helper()
		for range count {
			n++
			_, err := add(ctx, s, box, n, size, flags...)
			must(err)
		}
	}
	fill(inbox, 30, 300)
	fill(inbox, 2, 200_000, imap.FlagSeen, "Work")
	fill(gone, 5, 300, "$Label1")
	fill(sent, 3, 70_000)
	span := func(from, to imap.UID) imap.UIDSet { return imap.UIDSet{{Start: from, Stop: to}} }
	// Several messages share a body, and some of these messages are in a deleted mailbox.
	_, err = s.Copy(ctx, inbox, work, span(5, 32))
	must(err)
	_, err = s.Copy(ctx, gone, work, span(1, 5))
	must(err)
	_, err = s.Copy(ctx, gone, sent, span(1, 3))
	must(err)
	_, err = s.Move(ctx, inbox, sent, span(31, 31))
	must(err)
	must(s.Delete(ctx, account, "gone"))
	for _, f := range []struct {
		uids  imap.UIDSet
		flags []imap.Flag
	}{{span(1, 9), []imap.Flag{imap.FlagSeen}}, {span(3, 4), []imap.Flag{"Later", imap.FlagFlagged}}, {span(10, 14), []imap.Flag{imap.FlagDeleted}}} {
		_, err := s.UpdateFlags(ctx, inbox, f.uids, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(f.flags...)})
		must(err)
	}
	_, err = s.Expunge(ctx, inbox, span(10, 12))
	must(err)
	_, err = s.Expunge(ctx, inbox, span(14, 14))
	must(err)
	_, err = s.ClaimRecent(ctx, inbox, 20)
	must(err)
	must(s.Rename(ctx, account, "old/deep/er", "older/er"))
	must(s.SetPrivateSeen(ctx, sent, true))
	for _, guest := range []mailbox.AccountID{{1}, {2}} {
		_, err = s.UpdateFlags(ctx, sent, span(1, imap.UID(1+guest[0])), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen), Guest: guest})
		must(err)
	}
	return account
}

// moved moves an account, which must succeed.
func moved(t testing.TB, s *Store, account mailbox.AccountID, to string) {
	t.Helper()
	done := false
	if err := s.MoveAccount(t.Context(), account, to, func(r mailstore.MoveReport) { done = r.Done }); err != nil || !done {
		t.Fatalf("moved to %s: done %v, %v", to, done, err)
	}
}

// rows counts the rows of accounts in a database, except records of departed accounts.
func rows(t testing.TB, url string) map[string]int {
	t.Helper()
	c, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	count := make(map[string]int)
	for _, table := range []string{"accounts", "users", "names", "mailboxes", "subscriptions", "messages", "bodies", "shared", "threads", "expunged", "seen",
		"kept", "dead_boxes", "dead_accounts", "arrivals", "arriving_boxes"} {
		var n int
		if err := c.QueryRow(t.Context(), `SELECT count(*) FROM `+table).Scan(&n); err != nil {
			t.Fatal(err)
		}
		if n > 0 {
			count[table] = n
		}
	}
	return count
}

func maintain(t testing.TB, s *Store) {
	t.Helper()
	for range 3 { // deletion takes three runs: doomed, deleted, forgotten
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// countBlobs counts the messages in the blobs of a shard. The directory also has small blobs that
// mark it (see shareBlobs and ownerBlob in package postgres).
func countBlobs(t testing.TB, sh Shard) (n int) {
	t.Helper()
	for info, err := range sh.Postgres.Blobs.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		if info.Size > 1000 {
			n++
		}
	}
	return n
}
