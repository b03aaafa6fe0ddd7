package postgres

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// number returns the result of a query for one number.
func number(t *testing.T, s *Store, sql string, args ...any) (n int64) {
	t.Helper()
	if err := s.read(t.Context(), "test", []stmt{{SQL: sql, Args: args, Scan: records.Into(&n)}}); err != nil {
		t.Fatal(err)
	}
	return n
}

// crowd returns a store whose small requests all wait for a batch, and the inboxes of its users.
// Each has one message.
func crowd(t *testing.T, o Options) (s *Store, inboxes []mailbox.ID) {
	o.turnWait = time.Hour
	o.StallTimeout = time.Minute // if the server ends a slow batch, its requests run alone
	s = open(t, o)
	for i := range 8 {
		_, inbox := addAccount(t, s, fmt.Sprint("user", i))
		add(t, s, inbox, mail(i, 200))
		inboxes = append(inboxes, inbox)
	}
	for range batchTurns {
		s.guessBatches.turns <- struct{}{}
		s.flagBatches.turns <- struct{}{}
	}
	return s, inboxes
}

// inBatch calls f for all mailboxes of a crowd, and makes one batch of the requests. The function
// ended waits for all calls.
func inBatch(t *testing.T, s *Store, b batcher, boxes []mailbox.ID, f func(i int, box mailbox.ID) error) (ended func()) {
	var all sync.WaitGroup
	var batch []*request
	for i, box := range boxes {
		all.Go(func() {
			if err := f(i, box); err != nil {
				t.Errorf("mailbox %d: %v", i, err)
			}
		})
		batch = append(batch, <-b.waiting)
	}
	s.runBatch(t.Context(), b, batch...)
	return all.Wait
}

func setFlag(t *testing.T, s *Store, box mailbox.ID, uid imap.UID, flag imap.Flag) error {
	_, err := s.UpdateFlags(t.Context(), box, imap.UIDSetNum(uid), mailstore.FlagUpdate{Op: imap.StoreFlagsSet, Flags: mailbox.NewFlags(flag)})
	return err
}

// hasMail checks the bytes and the only flag of a message.
func hasMail(t *testing.T, s *Store, box mailbox.ID, uid imap.UID, text []byte, flag imap.Flag) {
	t.Helper()
	var p mailstore.Page
	if err := s.Page(t.Context(), box, imap.UIDSetNum(uid), mailstore.FieldFlags|mailstore.FieldBody, 1, &p); err != nil {
		t.Fatal(err)
	}
	if len(p.Rows) != 1 || string(p.Rows[0].Body) != string(text) || p.Rows[0].Flags != mailbox.NewFlags(flag) {
		t.Errorf("message %d should have %s and %.120q: %v", uid, flag, text, p.Rows)
	}
}

func TestBatches(t *testing.T) {
	s, inboxes := crowd(t, Options{})
	flags := []imap.Flag{imap.FlagSeen, imap.FlagDeleted, imap.FlagFlagged}
	oneTransaction := func() {
		t.Helper()
		if n := number(t, s, `SELECT count(DISTINCT xmin::text) FROM messages WHERE uid = 2`); n != 1 {
			t.Errorf("%d transactions", n)
		}
	}
	text := func(i int) []byte { return mail(100+i, 200+100*i) }
	inBatch(t, s, s.guessBatches, inboxes, func(i int, box mailbox.ID) error { _, err := try(s, box, text(i)); return err })()
	oneTransaction()
	inBatch(t, s, s.flagBatches, inboxes, func(i int, box mailbox.ID) error { return setFlag(t, s, box, 2, flags[i%3]) })()
	oneTransaction()
	for i, box := range inboxes {
		hasMail(t, s, box, 2, text(i), flags[i%3])
	}
	if found := check(t, s, true); len(found) > 0 {
		t.Error(found)
	}
}

// A request that cannot be done in a batch has the same outcome as alone, and harms no other one.
func TestBatchWithExceptions(t *testing.T) {
	s, inboxes := crowd(t, Options{})
	other := open(t, Options{URL: s.o.URL, Blobs: s.o.Blobs})
	add(t, other, inboxes[0], mail(1, 200)) // the row that s knows is outdated
	full, err := s.User(t.Context(), "user1")
	if err == nil {
		err = other.SetQuota(t.Context(), full.Account, &mailbox.QuotaLimits{Storage: -1, Messages: 1})
	}
	if err == nil {
		err = other.RemoveUser(t.Context(), named.Account(t.Context(), other, "user2"), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	refusals := map[int]mailbox.Kind{1: mailbox.OverQuota, 2: mailbox.NonExistent}
	uids := make([]imap.UID, len(inboxes))
	inBatch(t, s, s.guessBatches, inboxes, func(i int, box mailbox.ID) error {
		c, err := try(s, box, mail(i, 300))
		if kind, refused := refusals[i]; refused {
			if mailbox.KindOf(err) != kind {
				return fmt.Errorf("got %v, want %v", err, kind)
			}
			return nil
		}
		if err == nil {
			uids[i] = c.Added[0].Start
		}
		return err
	})()
	// New keywords are charged to the accounts, which a batch cannot lock.
	inBatch(t, s, s.flagBatches, inboxes[3:], func(_ int, box mailbox.ID) error { return setFlag(t, s, box, 2, "Work") })()
	for i := 3; i < len(inboxes); i++ {
		hasMail(t, s, inboxes[i], 2, mail(i, 300), "Work")
	}
	if found := check(t, s, true); len(found) > 0 || uids[0] != 3 {
		t.Error(found, uids)
	}
}

func TestLockedMailboxHoldsUpNoBatch(t *testing.T) {
	s, inboxes := crowd(t, Options{Timeout: time.Hour}) // no timeout frees a batch that waits for the lock
	c, err := pgx.Connect(t.Context(), s.o.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	deadline := time.AfterFunc(time.Minute, func() {
		t.Error("the batch waits for the locked mailbox")
		c.PgConn().Conn().Close()
	})
	defer deadline.Stop()
	for b, write := range map[batcher]func(mailbox.ID) error{
		s.guessBatches: func(box mailbox.ID) error { _, err := try(s, box, mail(1, 200)); return err },
		s.flagBatches:  func(box mailbox.ID) error { return setFlag(t, s, box, 1, imap.FlagSeen) },
	} {
		lock, err := c.Begin(t.Context())
		if err == nil {
			_, err = lock.Exec(t.Context(), `SELECT FROM mailboxes WHERE id = $1 FOR UPDATE`, inboxes[0][:])
		}
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan int, len(inboxes))
		ended := inBatch(t, s, b, inboxes, func(i int, box mailbox.ID) error {
			defer func() { done <- i }()
			return write(box)
		})
		for range inboxes[1:] {
			if i := <-done; i == 0 {
				t.Error("the write to the locked mailbox has ended")
			}
		}
		lock.Rollback(t.Context())
		ended()
	}
}

// The row of INBOX that Recipient remembers never decides against the database.
func TestRecipient(t *testing.T) {
	limits := mailbox.QuotaLimits{Storage: -1, Messages: 3}
	s := open(t, Options{DefaultQuota: func() mailbox.QuotaLimits { return limits }})
	other := open(t, s.o)
	u, err := other.AddUser(t.Context(), mailbox.User{Name: "ada", Password: "hash", Aliases: []string{"countess"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	find := func(room bool) mailbox.ID {
		t.Helper()
		r, err := s.Recipient(t.Context(), "countess")
		if err != nil || r.User.Name != "ada" || r.User.Password != "hash" || r.User.Account != u.Account || r.Room != room {
			t.Fatalf("room should be %t: %+v, %v", room, r, err)
		}
		return r.Inbox
	}
	inbox := find(true)
	add(t, other, inbox, mail(1, 200))
	if uid := add(t, s, inbox, mail(2, 200)); uid != 2 {
		t.Errorf("UID %d", uid)
	}
	add(t, s, find(true), mail(3, 200))
	if _, err := try(s, find(false), mail(4, 200)); mailbox.KindOf(err) != mailbox.OverQuota {
		t.Errorf("beyond the default limit: %v", err)
	}
	for _, name := range []string{"bob", "a\x00", "\xff"} {
		if _, err := s.Recipient(t.Context(), name); mailbox.KindOf(err) != mailbox.NonExistent {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// If the outcome of a batch is unknown, no request runs again: a message could be stored twice.
func TestBatchWithUnknownOutcome(t *testing.T) {
	s, inboxes := crowd(t, Options{MaintainEvery: time.Hour, Connections: 1})
	var runs atomic.Int64
	change := func(id mailbox.ID, cut bool) error {
		return s.write(t.Context(), &request{op: "test", boxes: []mailbox.ID{id}, small: true, run: func(tx *tx) error {
			b, err := tx.box("test", id)
			if err != nil {
				return err
			}
			tx.conclude(b, tx.next(b))
			if cut && runs.Add(1) == 1 {
				socketOf(tx.c.PgConn()).Conn.Close()
			}
			return nil
		}})
	}
	// The first batch prepares the statements.
	inBatch(t, s, s.guessBatches, inboxes, func(_ int, box mailbox.ID) error { return change(box, false) })()
	inBatch(t, s, s.guessBatches, inboxes, func(_ int, box mailbox.ID) error {
		if err := change(box, true); mailbox.KindOf(err) != mailbox.Unknown {
			return fmt.Errorf("the outcome is %v", err)
		}
		return nil
	})()
	if n := runs.Load(); n != int64(len(inboxes)) {
		t.Errorf("%d requests ran %d times", len(inboxes), n)
	}
}

// During a jump, each message of a batch gets a UID after the jump, and counts for its own account.
func TestBatchDuringJump(t *testing.T) {
	s, inboxes := crowd(t, Options{NoMaintenance: true})
	s.stop() // nothing finishes the jump
	s.tasks.Wait()
	exec(t, s.o.URL, `INSERT INTO mailboxes (account, id, name, use, uidvalidity) SELECT account, uuid_send(gen_random_uuid()), n::text, '', 1
		FROM (SELECT min(account) AS account FROM accounts) AS a, generate_series(1, $1::integer) AS n`, maintenanceStep)
	exec(t, s.o.URL, `UPDATE store SET life = 'restored'`)
	s.pool.Reset()
	inBatch(t, s, s.guessBatches, inboxes, func(i int, box mailbox.ID) error {
		c, err := try(s, box, mail(i, 300))
		if err == nil && c.Added[0].Start <= uidJump {
			return fmt.Errorf("UID %s", c.Added)
		}
		return err
	})()
	if n := number(t, s, `SELECT count(*) FROM accounts WHERE messages <> 2`); n > 0 || !s.jumping() {
		t.Errorf("%d accounts have a wrong usage; jumping: %t", n, s.jumping())
	}
}

// If two mailboxes of a batch have the same account, each message still counts for its own account.
func TestBatchWithAccountTwice(t *testing.T) {
	s, inboxes := crowd(t, Options{})
	u, err := s.User(t.Context(), "user0")
	if err != nil {
		t.Fatal(err)
	}
	work, err := s.Create(t.Context(), u.Account, "Work", nil)
	if err != nil {
		t.Fatal(err)
	}
	<-s.guessBatches.turns
	add(t, s, work.ID, mail(1, 200)) // now s knows the row
	s.guessBatches.turns <- struct{}{}
	inBatch(t, s, s.guessBatches, append(inboxes, work.ID), func(i int, box mailbox.ID) error { _, err := try(s, box, mail(i, 300)); return err })()
	if found := check(t, s, true); len(found) > 0 {
		t.Error(found)
	}
}
