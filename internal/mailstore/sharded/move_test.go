package sharded

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestMove moves an account with every kind of content to another shard and back. The content must
// stay the same, for the node that moves it and for another node with an outdated cache. Nothing
// may be left on the old shard, and the bodies must not get lost.
func TestMove(t *testing.T) {
	list := shards(t, 2)
	for i := range list {
		list[i].Postgres.BodyGrace = time.Nanosecond
	}
	s, other := open(t, Options{Shards: list}), open(t, Options{Shards: list})
	account := furnish(t, s, "ada")
	maintain(t, s)
	want := take(t, other, "ada")
	same(t, "before", take(t, s, "ada"), want)
	blobs := countBlobs(t, list[0])
	for _, to := range []string{"b", "a", "a", "b"} {
		moved(t, s, account, to)
		// The other node's first request is for a mailbox whose cached shard is outdated.
		inbox := want.boxes[mailbox.Inbox]
		if got := string(read(t, other, inbox.snapshot.ID, inbox.rows[3].UID)); got != inbox.bodies[3] {
			t.Errorf("%s: another node reads %.100q", to, got)
		}
		same(t, to+", another node", take(t, other, "ada"), want)
		same(t, to, take(t, s, "ada"), want)
		maintain(t, s)
		same(t, to+", after maintenance", take(t, s, "ada"), want)
		here, there := list[0], list[1]
		if to == "b" {
			here, there = there, here
		}
		if left := rows(t, there.Postgres.URL); len(left) > 0 {
			t.Errorf("%s: left behind: %v", to, left)
		}
		if n := countBlobs(t, there); n != 0 {
			t.Errorf("%s: left behind: %d blobs", to, n)
		}
		if n := countBlobs(t, here); n != blobs {
			t.Errorf("%s: %d blobs, want %d", to, n, blobs)
		}
		if f := check(t, s); len(f) > 0 {
			t.Errorf("%s: check: %q", to, f)
		}
	}
	// UIDs, modseqs and UIDVALIDITY continue as before.
	inbox := want.boxes[mailbox.Inbox].snapshot
	uid, err := add(t.Context(), other, inbox.ID, 1000, 100)
	if err != nil || uid != inbox.Counts.UIDNext {
		t.Errorf("the next UID is %d, want %d, %v", uid, inbox.Counts.UIDNext, err)
	}
	c, ok, err := s.ChangesSince(t.Context(), inbox.ID, inbox.ModSeq)
	if err != nil || !ok || c.ModSeq != inbox.ModSeq+1 || c.Line != inbox.Line {
		t.Errorf("the next change: %+v %v %v", c, ok, err)
	}
	b, err := s.Create(t.Context(), account, "another", nil)
	if err != nil || b.UIDValidity <= inbox.UIDValidity {
		t.Errorf("another mailbox: %+v %v", b, err)
	}
	if err := other.RemoveUser(t.Context(), want.user.Account, nil); err != nil {
		t.Error(err)
	}
	maintain(t, s)
	for _, sh := range list {
		if left := rows(t, sh.Postgres.URL); len(left) > 0 {
			t.Errorf("of the removed account: %v", left)
		}
	}
}

// TestMoveRefused checks that a failed move leaves the account unchanged.
func TestMoveRefused(t *testing.T) {
	list := shards(t, 2)
	s := open(t, Options{Shards: list, MovePause: 200 * time.Millisecond})
	account := furnish(t, s, "ada")
	want := take(t, s, "ada")
	move := func(account mailbox.AccountID, to string) error {
		return s.MoveAccount(t.Context(), account, to, func(mailstore.MoveReport) {})
	}
	unknown := move(account, "c")
	wantKind(t, "no such shard", unknown, mailbox.Cannot)
	if want := "move account: this node's configuration has no shard c"; unknown.Error() != want {
		t.Errorf("%q, want %q", unknown, want)
	}
	wantKind(t, "no such account", move(mailbox.NewAccountID(), "b"), mailbox.NonExistent)

	// Another connection holds a lock for longer than writers may wait.
	c, err := pgx.Connect(t.Context(), list[0].Postgres.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	for _, sql := range []string{`begin`, `SELECT * FROM mailboxes FOR UPDATE`} {
		if _, err := c.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	wantKind(t, "locked", move(account, "b"), mailbox.Unavailable)
	s.o.MovePause = time.Minute // the next move must succeed, even on a busy machine
	if _, err := c.Exec(t.Context(), `rollback`); err != nil {
		t.Fatal(err)
	}
	same(t, "after a failed move", take(t, s, "ada"), want)
	wantKind(t, "removing a user during a move", s.RemoveUser(t.Context(), want.user.Account, nil), mailbox.InUse)

	// A faulty copy is detected and made again.
	s.interrupt = func(step string) error {
		if step == "round" {
			exec(t, list[1].Postgres.URL, `UPDATE messages SET flags = flags # 1 WHERE uid = 20`)
			s.interrupt = nil
			return &mailbox.Error{Kind: mailbox.Unavailable, Op: "test"}
		}
		return nil
	}
	if err := move(account, "b"); err != nil {
		t.Error(err)
	}
	same(t, "after a fault in the copy", take(t, s, "ada"), want)
	if f := check(t, s); len(f) > 0 {
		t.Errorf("check: %q", f)
	}
}

// TestMoveWhileUpgraded changes the schema during moves, as a later version would. A move past its
// point of no return must be completed. Other moves must be refused, because this version may not
// know all content of an account.
func TestMoveWhileUpgraded(t *testing.T) {
	list := shards(t, 2)
	s := open(t, Options{Shards: list})
	account := furnish(t, s, "ada")
	want := take(t, s, "ada")
	move := func(to string) error { return s.MoveAccount(t.Context(), account, to, func(mailstore.MoveReport) {}) }
	at := func(step, url, sql string) {
		s.interrupt = func(name string) error {
			if name == step {
				exec(t, url, sql)
			}
			return nil
		}
	}
	at("gone", list[1].Postgres.URL, `ALTER TABLE users ADD COLUMN later text NOT NULL DEFAULT 'later'`)
	if err := move("b"); err != nil {
		t.Error(err)
	}
	same(t, "moved while the table of users got another column", take(t, s, "ada"), want)

	at("copied", list[1].Postgres.URL, `INSERT INTO goose_db_version (version_id, is_applied) VALUES (99999, true)`)
	wantKind(t, "the schema is changed during the move", move("a"), mailbox.Cannot)
	s.interrupt = nil
	wantKind(t, "the schema has changed", move("a"), mailbox.Cannot)
	same(t, "after a refused move", take(t, s, "ada"), want)
}

// TestMoveColumns compares the schema with the columns that a move copies. It fails for a new
// column until the copy handles it.
func TestMoveColumns(t *testing.T) {
	list := shards(t, 1)
	open(t, Options{Shards: list})
	c, err := pgx.Connect(t.Context(), list[0].Postgres.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	// The tables accounts and mailboxes are not in this list, because a move copies all their
	// columns.
	for table, want := range map[string]string{
		"messages":      "account body box created deleted_by flags keywords modseq received saved sent size thread uid zone",
		"bodies":        "account blob body data email_id encoding preview structure",
		"shared":        "account body owners",
		"expunged":      "account at box modseq uids",
		"threads":       "account key thread",
		"kept":          "account box deleted deleted_by id messages name since size",
		"subscriptions": "account name",
		"names":         "name username",
		"users":         "account admin app_passwords console_logins created disabled last_login name password",
	} {
		rows, err := c.Query(t.Context(), `SELECT column_name::text FROM information_schema.columns WHERE table_name = $1`, table)
		if err != nil {
			t.Fatal(err)
		}
		got, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			t.Fatal(err)
		}
		slices.Sort(got)
		if g := strings.Join(got, " "); g != want {
			t.Errorf("%s has the columns %s, but a move copies %s", table, g, want)
		}
	}
	rows, err := c.Query(t.Context(), `SELECT table_name::text FROM information_schema.columns WHERE column_name = 'account' AND table_schema = 'public'`)
	if err != nil {
		t.Fatal(err)
	}
	got, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(got)
	// The search index (index_blocks, indexes) is not copied: the new shard builds a new one.
	// Removed accounts cannot be moved, and all entries stay in the first shard.
	const want = "accounts arrivals arriving_boxes bodies dead_accounts dead_boxes departures directory directory_names entries expunged index_blocks indexes kept mailboxes messages removed_accounts shared subscriptions threads users"
	if g := strings.Join(got, " "); g != want {
		t.Errorf("tables with accounts: %s, but a move handles %s", g, want)
	}
}
