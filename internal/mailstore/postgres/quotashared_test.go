package postgres

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestSharedQuotaNodes lets 64 writers on three nodes fill a shared quota with all kinds of
// changes, while the usage is recounted and corrected. The writers must never exceed the limit, but
// must be able to use its last byte, and no recorded usage may be wrong.
func TestSharedQuotaNodes(t *testing.T) {
	url, files := database(t), blobs(t)
	var nodes []*Store
	for range 3 {
		nodes = append(nodes, open(t, Options{URL: url, Blobs: files, Connections: 8}))
	}
	const limit = 300_000
	ctx := t.Context()
	if err := nodes[0].SetSharedQuota(ctx, "@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: limit, Messages: -1}}); err != nil {
		t.Fatal(err)
	}
	accounts, boxes, trash := make([]mailbox.AccountID, 20), make([]mailbox.ID, 20), make([]mailbox.ID, 20)
	for i := range accounts {
		accounts[i], boxes[i] = addAccount(t, nodes[i%3], fmt.Sprintf("u%d@example.org", i))
		info, err := nodes[0].Create(ctx, accounts[i], "Trash", nil)
		if err != nil {
			t.Fatal(err)
		}
		trash[i] = info.ID
	}
	usage := func() int64 {
		_, list, err := nodes[1].AllQuotas(ctx, accounts[0])
		if err != nil || len(list) != 1 {
			t.Error(list, err)
			return 0
		}
		return list[0].Usage.Storage
	}
	var writers sync.WaitGroup
	var full atomic.Int64
	for w := range 64 {
		writers.Go(func() {
			s, i := nodes[w%3], w%len(boxes)
			for n := 0; full.Load() < 64; n++ {
				d := receiveMail(t, s, mail(w*1000+n, 100+(w*31+n*17)%900))
				_, err := s.Append(ctx, boxes[i], []mailstore.Incoming{{Draft: d}})
				d.Discard()
				if err == nil && n%5 == 4 {
					_, err = s.Copy(ctx, boxes[i], trash[i], imap.UIDSetNum(imap.UID(n)))
				}
				if err == nil && n%7 == 6 {
					_, err = s.UpdateFlags(ctx, boxes[i], imap.UIDSetNum(imap.UID(n), imap.UID(n+1)), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags(imap.FlagDeleted)})
				}
				if err == nil && n%7 == 6 {
					_, err = s.Expunge(ctx, boxes[i], imap.UIDSet{{Start: 1, Stop: maxUID}})
				}
				if err == nil && n%9 == 8 {
					_, err = s.Move(ctx, boxes[i], trash[i], imap.UIDSetNum(imap.UID(n-1)))
				}
				switch kind := mailbox.KindOf(err); {
				case err == nil:
				case kind == mailbox.OverQuota:
					full.Add(1)
				default:
					t.Error(err)
					return
				}
			}
		})
	}
	counted := make(chan struct{})
	go func() { // usage stays exact while it is recounted
		defer close(counted)
		for i := 0; full.Load() < 64; i++ {
			if was, is, err := nodes[i%3].RecountQuota(ctx, accounts[i%len(accounts)], true); err != nil || was != is {
				t.Errorf("recount: was %+v, is %+v, %v", was, is, err)
			}
			if u := usage(); u > limit {
				t.Errorf("%d bytes are used of %d", u, limit)
			}
		}
	}()
	writers.Wait()
	<-counted
	left := int(limit - usage())
	if left < 0 {
		t.Fatalf("the limit is exceeded by %d bytes", -left)
	}
	for i := 0; left > 0; i++ {
		add(t, nodes[i%3], boxes[i%len(boxes)], mail(1_000_000+i, 1000)[:min(left, 1000)])
		left = int(limit - usage())
	}
	d := receiveMail(t, nodes[2], mail(2, 100)[:1])
	defer d.Discard()
	if _, err := nodes[2].Append(ctx, boxes[2], []mailstore.Incoming{{Draft: d}}); mailbox.KindOf(err) != mailbox.OverQuota {
		t.Errorf("a byte beyond the limit: %v", err)
	}
	for _, a := range accounts {
		if was, is, err := nodes[0].RecountQuota(ctx, a, false); err != nil || was != is {
			t.Errorf("recount: was %+v, is %+v, %v", was, is, err)
		}
	}
	if list := check(t, nodes[0], false); len(list) > 0 {
		t.Errorf("findings: %+v", list)
	}
}

// TestMigrateShared brings a database with a shared quota from schema 17 to the newest one, while
// another program still adds mailboxes and usage. The sums of the quota must include everything.
func TestMigrateShared(t *testing.T) {
	url := schema17(t)
	exec(t, url, `INSERT INTO shared_quotas (name) VALUES ('@example.org');
		INSERT INTO accounts (id) SELECT decode(lpad(i::text, 32, '0'), 'hex') FROM generate_series(1, 20) i;
		INSERT INTO users (name, account, password, disabled, admin, created) SELECT 'user' || account || '@example.org', account, '', false, false, 0 FROM accounts;
		INSERT INTO names (name, username) SELECT name, name FROM users`)
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	var done atomic.Int64
	for w := range 2 {
		c, err := pgx.Connect(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		wg.Go(func() {
			defer c.Close(context.Background())
			for i := 0; ctx.Err() == nil; i++ {
				if _, err := c.Exec(context.Background(), `WITH a AS (UPDATE accounts SET uidvalidity = uidvalidity + 1 WHERE account = $1 RETURNING account, uidvalidity)
					INSERT INTO mailboxes (account, id, name, use, uidvalidity) SELECT account, decode(md5($2), 'hex'), CASE uidvalidity WHEN 1 THEN 'INBOX' ELSE $2 END, '', uidvalidity FROM a`,
					i%20+1, fmt.Sprint(w, "-", i)); err != nil {
					t.Error(err)
					return
				}
				done.Add(1)
			}
		})
	}
	more := func() {
		seen := done.Load()
		eventually(t, func() bool { return done.Load() > seen+40 || t.Failed() })
	}
	more()
	store := open(t, Options{URL: url})
	more()
	stop()
	wg.Wait()
	list, err := store.SharedQuotaList(t.Context())
	if err != nil || len(list) != 1 || list[0].Accounts != 20 || list[0].Usage.Mailboxes != done.Load() {
		t.Errorf("%+v, %v; want %d mailboxes", list, err, done.Load())
	}
	if list := check(t, store, false); len(list) > 0 {
		t.Errorf("findings: %+v", list)
	}
}

// schema17 returns the URL of a new database with schema 17.
func schema17(t *testing.T) string {
	t.Helper()
	database(t) // starts the server
	name := uniqueName("schema")
	create(t, server.Server, name, "template0")
	url := server.URL(name)
	config, err := pgx.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	files, err := schemaFiles()
	if err != nil {
		t.Fatal(err)
	}
	db, p, err := schema(config, files)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if _, err := p.UpTo(t.Context(), 17); err != nil {
		t.Fatal(err)
	}
	return url
}

// BenchmarkSharedUsers adds a user with a message to a domain with a shared quota. The time must not
// depend on the number of its users.
func BenchmarkSharedUsers(b *testing.B) {
	for _, users := range []int{100, 100_000} {
		b.Run(fmt.Sprint("users=", users), func(b *testing.B) {
			s := open(b, Options{})
			exec(b, s.o.URL, `INSERT INTO accounts (id) SELECT uuid_send(gen_random_uuid()) FROM generate_series(1, $1::integer)`, users)
			exec(b, s.o.URL, `INSERT INTO mailboxes (account, id, name, use, uidvalidity) SELECT account, uuid_send(gen_random_uuid()), 'INBOX', '', 1 FROM accounts`)
			exec(b, s.o.URL, `INSERT INTO users (name, account, password, disabled, admin, created) SELECT 'user' || account || '@example.org', account, '', false, false, 0 FROM accounts`)
			exec(b, s.o.URL, `ANALYZE`)
			begun := time.Now()
			if err := s.SetSharedQuota(b.Context(), "@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: 1 << 40, Messages: -1, Mailboxes: 1 << 30}}); err != nil {
				b.Fatal(err)
			}
			b.Log("the quota was set in", time.Since(begun))
			n := 0
			for b.Loop() {
				n++
				_, inbox := addAccount(b, s, fmt.Sprint("new", n, "@example.org"))
				add(b, s, inbox, mail(n, 4000))
			}
		})
	}
}

// BenchmarkSharedQuota appends to one mailbox of each user, with and without a quota for all of
// them together.
func BenchmarkSharedQuota(b *testing.B) {
	for _, shared := range []bool{false, true} {
		for _, writers := range []int{1, 32} {
			b.Run(fmt.Sprintf("shared=%v/writers=%d", shared, writers), func(b *testing.B) {
				s := open(b, Options{})
				if shared {
					if err := s.SetSharedQuota(b.Context(), "@example.org", mailbox.SharedQuotaChange{Limits: &mailbox.QuotaLimits{Storage: 10 << 30, Messages: -1}}); err != nil {
						b.Fatal(err)
					}
				}
				boxes := make([]mailbox.ID, writers)
				for i := range boxes {
					_, boxes[i] = addAccount(b, s, fmt.Sprintf("user%d@example.org", i))
					add(b, s, boxes[i], mail(0, 4000))
				}
				var next atomic.Int64
				b.ResetTimer()
				var wg sync.WaitGroup
				for i := range writers {
					wg.Go(func() {
						for n := next.Add(1); n <= int64(b.N); n = next.Add(1) {
							add(b, s, boxes[i], mail(int(n), 4000))
						}
					})
				}
				wg.Wait()
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "appends/s")
			})
		}
	}
}
