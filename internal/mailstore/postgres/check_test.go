package postgres

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/testsupport/named"
	"github.com/starling-mail/starling/mailbox"
)

// check returns the findings of Check.
func check(t testing.TB, s *Store, deep bool) (list []mailstore.Finding) {
	t.Helper()
	if err := s.Check(context.Background(), mailstore.CheckOptions{Deep: deep}, func(f mailstore.Finding) { list = append(list, f) }); err != nil {
		t.Fatal(err)
	}
	return list
}

// populate fills a store with all kinds of content: inline bodies and blobs, copies, expunges, a
// deleted mailbox and a removed user.
func populate(t testing.TB, s *Store) (mailbox.AccountID, mailbox.ID) {
	t.Helper()
	ctx := context.Background()
	a, inbox := addAccount(t, s, "ada")
	_, removed := addAccount(t, s, "bob")
	other, err := s.Create(ctx, a, "other", nil)
	if err != nil {
		t.Fatal(err)
	}
	gone, err := s.Create(ctx, a, "gone", nil)
	if err != nil {
		t.Fatal(err)
	}
	for n, size := range []int{300, 4000, 20_000, 500, 30_000} {
		add(t, s, inbox, mail(n, size), imap.FlagDeleted, "Work")
		add(t, s, gone.ID, mail(n+100, size))
		add(t, s, removed, mail(n+200, size))
	}
	if _, err := s.Copy(ctx, inbox, other.ID, imap.UIDSet{{Start: 1, Stop: 3}}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Move(ctx, inbox, other.ID, imap.UIDSet{{Start: 5, Stop: 5}}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Expunge(ctx, inbox, imap.UIDSet{{Start: 1, Stop: 2}}); err != nil {
		t.Fatal(err)
	}
	if err := s.Delete(ctx, a, "gone"); err != nil {
		t.Fatal(err)
	}
	if err := s.RemoveUser(ctx, named.Account(ctx, s, "bob"), nil); err != nil {
		t.Fatal(err)
	}
	return a, inbox
}

// checkable returns options that put most bodies into blobs and turn off periodic maintenance.
func checkable() Options {
	return Options{Inline: 5000, MaintainEvery: time.Hour, BodyGrace: time.Microsecond, OrphanAge: time.Nanosecond}
}

func TestCheckClean(t *testing.T) {
	s := open(t, checkable())
	populate(t, s)
	for range 2 { // before and after the removal of deleted content
		if list := check(t, s, true); len(list) > 0 {
			t.Errorf("a sound store: %+v", list)
		}
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if list := repair(t, s); len(list) > 0 {
		t.Errorf("a repair of a sound store: %+v", list)
	}
}

// repair returns the findings of Check with Repair.
func repair(t *testing.T, s *Store) (list []mailstore.Finding) {
	t.Helper()
	if err := s.Check(t.Context(), mailstore.CheckOptions{Repair: true}, func(f mailstore.Finding) { list = append(list, f) }); err != nil {
		t.Fatal(err)
	}
	return list
}

// TestCheckFinds damages a store in every way that Check can detect. Check must report each fault,
// and a repair must correct the faults that are marked as repaired. Short tests make only some of the
// faults, because each takes a database.
func TestCheckFinds(t *testing.T) {
	const inbox = ` WHERE name = 'INBOX' AND account = (SELECT account FROM users WHERE name = 'ada')`
	for n, c := range []struct {
		name, sql, want string
		deep, lost      bool
		repaired        bool // by a repair
	}{
		{name: "counts", sql: `UPDATE mailboxes SET unseen = unseen + 1` + inbox, want: "the counts are", repaired: true},
		{name: "deleted size", sql: `UPDATE mailboxes SET deleted_size = deleted_size + 1` + inbox, want: "the counts are", repaired: true},
		{name: "uidnext", sql: `UPDATE mailboxes SET uidnext = 2` + inbox, want: "UIDNEXT is 2", repaired: true},
		{name: "modseq", sql: `UPDATE mailboxes SET modseq = 2` + inbox, want: "HIGHESTMODSEQ is 2, a message has", repaired: true},
		{name: "modseq of the feed", sql: `UPDATE mailboxes SET modseq = modseq - 1` + inbox, want: "but the feed has a change", repaired: true},
		{name: "floor", sql: `UPDATE mailboxes SET floor = modseq + 1` + inbox, want: "its expunge log begins", repaired: true},
		{name: "usage", sql: `UPDATE accounts SET storage = storage + 1`, want: "the usage is", repaired: true},
		{name: "shared usage", sql: `INSERT INTO quota_sums (name, mailboxes) VALUES ('@example.org', 7)`, want: "quota @example.org", repaired: true},
		{name: "expunge log", sql: `UPDATE expunged SET uids = '\xff'`, want: "cannot be read", repaired: true},
		{name: "expunged lives", sql: `UPDATE expunged SET uids = '\x010300'`, want: "names messages that are there", repaired: true},
		{name: "expunged later", sql: `UPDATE expunged SET modseq = modseq + 100`, want: "the expunge log has modseq", repaired: true},
		{name: "owners", sql: `UPDATE shared SET owners = owners + 1`, want: "are written down", repaired: true},
		{name: "owners unknown", sql: `DELETE FROM shared`, want: "are written down", repaired: true},
		{name: "body without message", sql: `INSERT INTO bodies SELECT account, 77, 0, email_id, '', NULL, structure, '' FROM bodies LIMIT 1`, want: "0:77 has no message", repaired: true},
		{name: "no body", sql: `DELETE FROM bodies WHERE body & 4294967295 = 4`, want: `user ada, mailbox "INBOX", UID 4: its body is missing`, lost: true},
		{name: "no bytes", sql: `UPDATE bodies SET data = NULL, blob = NULL WHERE body & 4294967295 = 4`, want: "has no bytes", lost: true},
		{name: "bad structure", sql: `UPDATE bodies SET structure = '\x00'`, want: "structure cannot be read", lost: true},
		{name: "wrong hash", sql: `UPDATE bodies SET email_id = '\x00000000000000000000000000000000'`, want: "not those that were stored", deep: true, lost: true},
		{name: "spoilt body", sql: `UPDATE bodies SET data = substr(data, 2) WHERE data IS NOT NULL`, want: "corrupt", deep: true, lost: true},
		{name: "size", sql: `UPDATE messages SET size = size + 1 WHERE uid = 4`, want: "its structure says"},
		{name: "no mailbox", sql: `DELETE FROM mailboxes WHERE name = 'other'`, want: "messages has rows of account number"},
		{name: "expunged without mailbox", sql: `INSERT INTO expunged (account, box, modseq, uids) VALUES (1, 999, 1, '')`, want: "expunged has rows of account number 1, mailbox number 999"},
		{name: "subscription without account", sql: `INSERT INTO subscriptions (account, name) VALUES (999, 'x')`, want: "subscriptions has rows of account number 999"},
		{name: "threads without account", sql: `DELETE FROM dead_accounts`, want: "threads has rows of account number"},
		{name: "no account", sql: `DELETE FROM accounts`, want: "user ada has no account"},
		{name: "no user", sql: `DELETE FROM users`, want: "belongs to no user"},
		{name: "no INBOX", sql: `UPDATE mailboxes SET name = 'X'` + inbox, want: "has no INBOX"},
		{name: "no name", sql: `DELETE FROM names`, want: "user ada cannot be found by name"},
		{name: "name without user", sql: `INSERT INTO names (name, username) VALUES ('x', 'y')`, want: "the name x belongs to no user"},
		{name: "uidvalidity", sql: `UPDATE accounts SET uidvalidity = 1`, want: "higher UIDVALIDITY"},
		{name: "hole in the feed", sql: `DELETE FROM feed WHERE seq = (SELECT max(seq) - 4 FROM feed)`, want: "the feed: after modseq"},
		{name: "order of the feed", sql: `WITH a AS (SELECT seq, event FROM feed ORDER BY seq OFFSET 8 LIMIT 1), b AS (SELECT seq, event FROM feed ORDER BY seq OFFSET 11 LIMIT 1)
			UPDATE feed f SET event = CASE WHEN f.seq = a.seq THEN b.event ELSE a.event END FROM a, b WHERE f.seq IN (a.seq, b.seq)`, want: "the feed: after modseq"},
		{name: "no event", sql: `UPDATE feed SET event = '\xff'`, want: "the feed cannot be read"},
		{name: "doomed blob", sql: `INSERT INTO dead_blobs (blob, state) SELECT blob, 1 FROM bodies WHERE blob IS NOT NULL ON CONFLICT (blob) DO UPDATE SET state = 1`, want: "is marked for deletion", lost: true},
		{name: "blob without body", want: "has no message", repaired: true},
		{name: "missing blob", want: "is missing", lost: true},
		{name: "truncated blob", want: "it has 4 bytes instead of", lost: true},
	} {
		if testing.Short() && n%5 > 0 {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			s := open(t, checkable())
			populate(t, s)
			switch c.name {
			case "blob without body":
				put(t, s, blob.NewID(), "nobody's", -100*time.Hour)
			case "missing blob", "truncated blob":
				for i, err := range s.blobs.List(t.Context()) {
					if err == nil && i.ID != blob.ID(s.system) {
						err = s.blobs.Delete(t.Context(), i.ID)
						if c.name == "truncated blob" {
							put(t, s, i.ID, "less", 0)
						}
					}
					if err != nil {
						t.Fatal(err)
					}
				}
			default:
				exec(t, s.o.URL, c.sql)
			}
			hits := 0
			list := check(t, s, c.deep)
			for _, f := range list {
				if strings.Contains(f.What, c.want) {
					hits++
					if f.Lost != c.lost || f.Repaired {
						t.Errorf("%+v", f)
					}
				}
			}
			if hits == 0 {
				t.Errorf("%q is missing in the findings %+v", c.want, list)
			}
			for _, f := range repair(t, s) {
				if strings.Contains(f.What, c.want) && f.Repaired != c.repaired {
					t.Errorf("finding of a repair: %+v", f)
				}
			}
			left := check(t, s, c.deep)
			if found := slices.ContainsFunc(left, func(f mailstore.Finding) bool { return strings.Contains(f.What, c.want) }); found == c.repaired {
				t.Errorf("after the repair: %+v", left)
			}
			if c.repaired && len(left) > 0 {
				t.Errorf("further findings after the repair: %+v", left)
			}
		})
	}
}

// TestRepairLocksNothing repairs an undamaged store while another connection has locked all
// accounts and mailboxes. The repair must not wait for these locks.
func TestRepairLocksNothing(t *testing.T) {
	o := checkable()
	o.Timeout = shortTimeout
	s := open(t, o)
	populate(t, s)
	c, err := pgx.Connect(t.Context(), s.o.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(context.Background())
	if _, err := c.Exec(t.Context(), `BEGIN; SELECT FROM mailboxes FOR UPDATE; SELECT FROM accounts FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	if list := repair(t, s); len(list) > 0 {
		t.Errorf("a repair of a sound store: %+v", list)
	}
}

// TestRepairUIDNext sets UIDNEXT back to the UID of a removed message. After the repair, no message
// may get this UID again.
func TestRepairUIDNext(t *testing.T) {
	for _, moved := range []bool{false, true} {
		s := open(t, checkable())
		a, inbox := addAccount(t, s, "ada")
		other, err := s.Create(t.Context(), a, "other", nil)
		if err != nil {
			t.Fatal(err)
		}
		for n := range 3 {
			add(t, s, inbox, mail(n, 300), imap.FlagDeleted)
		}
		last := imap.UIDSet{{Start: 3, Stop: 3}}
		if moved {
			if _, err := s.Move(t.Context(), inbox, other.ID, last); err != nil {
				t.Fatal(err)
			}
			exec(t, s.o.URL, `DELETE FROM expunged`) // as after Options.ExpungeRetention
		} else if _, err := s.Expunge(t.Context(), inbox, last); err != nil {
			t.Fatal(err)
		}
		exec(t, s.o.URL, `UPDATE mailboxes SET uidnext = 3 WHERE name = 'INBOX'`)
		if list := repair(t, s); len(list) != 1 || !strings.Contains(list[0].What, "UIDNEXT is 3, a message has had 3") {
			t.Errorf("moved %v: a repair: %+v", moved, list)
		}
		if uid := add(t, s, inbox, mail(3, 300)); uid <= uidJump {
			t.Errorf("moved %v: next UID after the repair: %d", moved, uid)
		}
		if list := check(t, s, true); len(list) > 0 {
			t.Errorf("moved %v: after the repair: %+v", moved, list)
		}
	}
}

// TestRepairModSeq sets HIGHESTMODSEQ back to its value before an expunge, so that another change
// gets the ModSeq of the expunge. After the repair, a client that knows the expunge must also learn
// of the other change.
func TestRepairModSeq(t *testing.T) {
	s := open(t, checkable())
	_, inbox := addAccount(t, s, "ada")
	for n := range 3 {
		add(t, s, inbox, mail(n, 300), imap.FlagDeleted)
	}
	if _, err := s.Expunge(t.Context(), inbox, imap.UIDSet{{Start: 3, Stop: 3}}); err != nil {
		t.Fatal(err)
	}
	told, err := s.Snapshot(t.Context(), inbox)
	if err != nil {
		t.Fatal(err)
	}
	exec(t, s.o.URL, `TRUNCATE feed; UPDATE mailboxes SET modseq = modseq - 2`) // the feed is empty, as after Options.FeedRetention
	if _, err := s.UpdateFlags(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: 1}}, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagSeen)}); err != nil {
		t.Fatal(err)
	}
	if list := repair(t, s); len(list) != 1 || !strings.Contains(list[0].What, "the expunge log has modseq") {
		t.Errorf("a repair: %+v", list)
	}
	is, err := s.Snapshot(t.Context(), inbox)
	if err != nil || is.ModSeq <= told.ModSeq+modseqJump {
		t.Errorf("HIGHESTMODSEQ is %d after the repair and was %d before, %v", is.ModSeq, told.ModSeq, err)
	}
	var p mailstore.Page
	if err := s.Page(t.Context(), inbox, imap.UIDSet{{Start: 1, Stop: maxUID}}, mailstore.FieldFlags, 100, &p); err != nil || len(p.Rows) != 2 {
		t.Fatalf("%d messages, %v", len(p.Rows), err)
	}
	for _, r := range p.Rows {
		if r.ModSeq <= told.ModSeq {
			t.Errorf("message %d has modseq %d, clients know %d", r.UID, r.ModSeq, told.ModSeq)
		}
	}
	if list := check(t, s, true); len(list) > 0 {
		t.Errorf("after the repair: %+v", list)
	}
}

// put stores a blob. If age is not 0, the blob store reports now plus age as the time of the blob.
func put(t *testing.T, s *Store, id blob.ID, text string, age time.Duration) {
	t.Helper()
	if _, err := s.blobs.Put(t.Context(), id, strings.NewReader(text)); err != nil {
		t.Fatal(err)
	}
	if age != 0 {
		s.blobs.Store = aged{s.blobs.Store, id, time.Now().Add(age)}
	}
}

// aged is a blob store that reports another time for one blob.
type aged struct {
	blob.Store
	id blob.ID
	at time.Time
}

// List implements blob.Store.
func (a aged) List(ctx context.Context) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for i, err := range a.Store.List(ctx) {
			if i.ID == a.id {
				i.Modified = a.at
			}
			if !yield(i, err) {
				return
			}
		}
	}
}

// TestCheckOnline runs Check again and again while two nodes make all kinds of changes. It must
// never find a fault.
func TestCheckOnline(t *testing.T) {
	ns := openNodes(t, 2, database(t))
	s := ns.stores[0]
	a, inbox := addAccount(t, s, "ada")
	b, err := s.Create(t.Context(), a, "x", nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var changes atomic.Int64
	var wg sync.WaitGroup
	for n, s := range ns.stores {
		for w := range 3 {
			wg.Go(func() {
				for i := w; ctx.Err() == nil; i += 3 {
					changes.Add(1)
					err := work(s, []mailbox.ID{inbox, b.ID}, i)
					if err == nil && i%10 == 0 {
						_, err = try(s, inbox, mail(i, 70_000), imap.FlagDeleted)
					}
					if err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				name := fmt.Sprint("user", n, "-", i)
				if _, err := s.AddUser(ctx, mailbox.User{Name: name}, nil); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
				if err := s.RemoveUser(context.Background(), named.Account(context.Background(), s, name), nil); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
			}
		})
	}
	for n := 0; n < 5 || changes.Load() < 1000; n++ {
		if list := check(t, ns.stores[1], true); len(list) > 0 {
			t.Errorf("%d findings, such as %+v", len(list), list[0])
		}
	}
	stop()
	wg.Wait()
	if list := check(t, s, true); len(list) > 0 {
		t.Errorf("at the end: %+v", list)
	}
	if got := body(t, s, inbox, add(t, s, inbox, mail(1, 70_000))); !bytes.Equal(got, mail(1, 70_000)) {
		t.Errorf("%d bytes", len(got))
	}
}

// TestRepairOnline damages and repairs counts while two nodes make all kinds of changes. At the end
// there must be no faults.
func TestRepairOnline(t *testing.T) {
	url := database(t)
	ns := openNodes(t, 2, url)
	s := ns.stores[0]
	a, inbox := addAccount(t, s, "ada")
	b, err := s.Create(t.Context(), a, "x", nil)
	if err != nil {
		t.Fatal(err)
	}
	boxes := []mailbox.ID{inbox, b.ID}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	var changes atomic.Int64
	for _, s := range ns.stores {
		for w := range 3 {
			wg.Go(func() {
				for i := w; ctx.Err() == nil; i += 3 {
					if err := work(s, boxes, i); err != nil {
						t.Error(err)
						return
					}
					changes.Add(1)
				}
			})
		}
	}
	repaired := 0
	for range 5 {
		seen := changes.Load()
		eventually(t, func() bool { return changes.Load() > seen+20 })
		// Lock rows in the same order as all writers. An UPDATE alone would lock them in their
		// physical order.
		exec(t, url, `SELECT FROM mailboxes ORDER BY id FOR UPDATE; SELECT FROM accounts ORDER BY id FOR UPDATE;
			UPDATE mailboxes SET unseen = unseen + 7, size = size + 1;
			UPDATE accounts SET storage = storage + 5;
			UPDATE shared SET owners = owners + 1`)
		repaired += len(repair(t, s))
	}
	stop()
	wg.Wait()
	repair(t, s) // a node may have written old counts since
	if list := check(t, s, true); len(list) > 0 || repaired == 0 {
		t.Errorf("after %d repairs: %+v", repaired, list)
	}
	for _, box := range boxes {
		for _, s := range ns.stores {
			compareNow(t, s, box)
		}
	}
}

// TestCheckNamesMessages damages the blob of one delivery. Each message with it is one finding, also
// a copy and a deleted one.
func TestCheckNamesMessages(t *testing.T) {
	s := open(t, Options{DeletedRetention: time.Hour, NoMaintenance: true})
	a, ada := addAccount(t, s, "ada")
	_, bob := addAccount(t, s, "bob")
	add(t, s, ada, mail(1, 300))
	deliver(t, s, mail(2, 200_000), ada, bob)
	for _, name := range []string{"Entwürfe", "gone"} {
		b, err := s.Create(t.Context(), a, name, nil)
		if err == nil {
			_, err = s.Copy(t.Context(), ada, b.ID, imap.UIDSetNum(2))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Delete(t.Context(), a, "gone"); err != nil {
		t.Fatal(err)
	}
	expunge(t, s, bob)
	id := blob.ID(one[[]byte](t, s.o.URL, `SELECT blob FROM bodies WHERE blob IS NOT NULL LIMIT 1`))
	want := []string{`user ada, mailbox "INBOX", UID 2`, `user ada, mailbox "Entwürfe", UID 1`,
		`user ada, deleted mail of mailbox "gone", UID 1`, `user bob, deleted mail of mailbox "INBOX", UID 1`}
	wantAll := func(fault string) {
		t.Helper()
		for _, deep := range []bool{false, true} {
			var places []string
			for _, f := range check(t, s, deep) {
				place, what, _ := strings.Cut(f.What, ": ")
				if places = append(places, place); !f.Lost || !strings.Contains(what, fault) || !strings.Contains(what, id.String()) {
					t.Errorf("deep %v: %+v", deep, f)
				}
			}
			if !slices.Equal(places, want) {
				t.Errorf("%s, deep %v: %q", fault, deep, places)
			}
		}
	}
	if err := s.blobs.Delete(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	wantAll("is missing")
	put(t, s, id, "less", 0)
	wantAll("it has 4 bytes")
}

// A message is not lost if a change of the format has replaced its blob during the check.
func TestCheckReplacedBlob(t *testing.T) {
	s := open(t, Options{Inline: 5000, NoMaintenance: true})
	_, inbox := addAccount(t, s, "ada")
	add(t, s, inbox, mail(1, 20_000))
	var found []mailstore.Finding
	c := &checker{s: s, ctx: t.Context(), report: func(f mailstore.Finding) { found = append(found, f) }}
	key := bodyKey{number(t, s, `SELECT account FROM bodies`), number(t, s, `SELECT body FROM bodies`)}
	if err := c.messages(map[bodyKey]damage{key: {fault: "its blob is missing", blob: blob.ID{1}}}); err != nil || len(found) > 0 {
		t.Error(found, err)
	}
}
