package postgres

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/starling-mail/starling/internal/mailstore/feedcodec"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// countRowsRead returns a statement that adds to sums the number of rows that its transaction has read.
func countRowsRead(sums *[]int64) stmt {
	const query = `SELECT sum(pg_stat_get_xact_tuples_returned(oid))::bigint FROM pg_class
		WHERE relnamespace = current_schema()::regnamespace AND relkind IN ('r', 'i')`
	return stmt{SQL: query, Scan: records.Column(sums)}
}

// TestBacklogIsReadOnce: a further page reads only its own rows, also of one large transaction.
func TestBacklogIsReadOnce(t *testing.T) {
	const backlog, limit = 5000, 100
	s := open(t, Options{Connections: 1, MaintainEvery: time.Hour})
	cursor, err := s.FeedEnd(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	event := feedcodec.Encode(mailbox.Event{Kind: mailbox.EventQuotaChanged})
	exec(t, s.o.URL, `INSERT INTO feed (event) SELECT $1 FROM generate_series(1, $2::bigint)`, event, backlog)
	total := 0
	for {
		events, next, err := s.ReadFeed(t.Context(), cursor, limit)
		if err != nil {
			t.Fatal(err)
		}
		total += len(events)
		cursor = next
		p, _ := parsePosition(cursor)
		if p.until == nil {
			break
		}
		seenMax, seenRunning := p.seen.args()
		untilMax, untilRunning := p.until.args()
		args := []any{seenMax, seenRunning, untilMax, untilRunning, p.seq, int64(limit)}
		page := stmt{SQL: furtherFeedRows, Args: args, Scan: func(records.Row) error { return nil }}
		var sums []int64
		if err := s.readAll(t.Context(), "count rows", []stmt{countRowsRead(&sums), page, countRowsRead(&sums)}); err != nil {
			t.Fatal(err)
		}
		if n := sums[1] - sums[0]; n < limit || n > 2*limit {
			t.Fatalf("%d rows read for a page of %d", n, limit)
		}
	}
	if total != backlog {
		t.Errorf("%d events, want %d", total, backlog)
	}
}

// TestIndexFeed: others write while a start builds the index, even if it has to wait for a long transaction.
func TestIndexFeed(t *testing.T) {
	url, files := database(t), blobs(t)
	running := open(t, Options{URL: url, Blobs: files, MaintainEvery: time.Hour})
	_, inbox := addAccount(t, running, "ada")
	exec(t, url, `DROP INDEX feed_by_seq`)
	exec(t, url, `CREATE INDEX feed_by_seq ON ONLY feed (seq)`)
	exec(t, url, fmt.Sprintf(`CREATE INDEX %s_by_seq ON %[1]s (at)`, parts(t, running)[0])) // stands for an interrupted build

	long, err := pgx.Connect(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer long.Close(context.Background())
	if _, err := long.Exec(t.Context(), `BEGIN; LOCK TABLE feed IN ROW EXCLUSIVE MODE`); err != nil {
		t.Fatal(err)
	}
	started := make(chan error, 1)
	go func() {
		s, err := Open(t.Context(), Options{URL: url, Blobs: files})
		if err == nil {
			err = s.Close()
		}
		started <- err
	}()
	testwait.Until(t, "the build waits", func() bool {
		return one[bool](t, url, `SELECT EXISTS (SELECT FROM pg_stat_activity
			WHERE datname = current_database() AND wait_event_type = 'Lock' AND query LIKE '%INDEX CONCURRENTLY%')`)
	})
	add(t, running, inbox, mail(1, 100))
	if _, err := long.Exec(t.Context(), `COMMIT`); err != nil {
		t.Fatal(err)
	}
	if err := <-started; err != nil {
		t.Fatal(err)
	}
	if !one[bool](t, url, `SELECT indisvalid FROM pg_index WHERE indexrelid = 'feed_by_seq'::regclass`) {
		t.Error("some partitions lack the index")
	}
}

// TestMaintenanceReadsOnlyExpiredRows: the log of expunges has the entries of months.
func TestMaintenanceReadsOnlyExpiredRows(t *testing.T) {
	const entries = 5000
	s := open(t, Options{MaintainEvery: time.Hour})
	exec(t, s.o.URL, `INSERT INTO expunged (account, box, modseq, at, uids)
		SELECT i, i, 1, now(), '' FROM generate_series(1, $1::bigint) AS i`, entries)
	var sums []int64
	count := countRowsRead(&sums)
	_, err := s.step(t.Context(), func(t *tx) (bool, error) {
		if err := t.Rows(count.SQL, count.Scan); err != nil {
			return false, err
		}
		if _, err := t.trimExpunged(); err != nil {
			return false, err
		}
		return false, t.Rows(count.SQL, count.Scan)
	})
	if err != nil {
		t.Fatal(err)
	}
	if n := sums[1] - sums[0]; n > entries/100 {
		t.Errorf("%d rows read, although none has expired", n)
	}
}
