package sqlite3

import (
	"fmt"
	"path/filepath"
	"testing"

	"pgregory.net/rapid"
)

// TestLogBuffer runs random transactions on a connection with a log buffer. Its page cache is so
// small that SQLite writes to the log before the commit, too. After each transaction, another
// connection must read exactly the committed rows.
func TestLogBuffer(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	connect := func() *Conn {
		c, err := Open(path, "")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		})
		exec(t, c, `PRAGMA journal_mode = WAL`)
		exec(t, c, `PRAGMA synchronous = FULL`)
		return c
	}
	w, r := connect(), connect()
	exec(t, w, `CREATE TABLE t (a INTEGER PRIMARY KEY, b BLOB)`)
	exec(t, w, `PRAGMA cache_size = 5`)
	exec(t, w, `PRAGMA wal_autocheckpoint = 50`)
	if err := w.BufferLog(); err != nil {
		t.Fatal(err)
	}
	sum := func(c *Conn) (s string) {
		st, err := c.Prepare(`SELECT count(*), coalesce(sum(a * length(b)), 0), coalesce(sum(unicode(b)), 0) FROM t`)
		if err != nil {
			t.Fatal(err)
		}
		st.Start()
		defer st.Reset()
		if _, err := st.Step(); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(st.Int(0), st.Int(1), st.Int(2))
	}
	rapid.Check(t, func(t *rapid.T) {
		before := sum(r)
		exec(t, w, `BEGIN IMMEDIATE`)
		for range rapid.IntRange(1, 30).Draw(t, "rows") {
			b := make([]byte, rapid.IntRange(1, 9000).Draw(t, "size"))
			b[0] = byte(rapid.IntRange(1, 100).Draw(t, "first"))
			exec(t, w, `INSERT INTO t VALUES (?, ?) ON CONFLICT (a) DO UPDATE SET b = excluded.b`, rapid.IntRange(1, 100).Draw(t, "a"), b)
		}
		if got := sum(r); got != before {
			t.Fatalf("before the commit the other connection reads %s, want %s", got, before)
		}
		want := sum(w)
		if rapid.Bool().Draw(t, "commit") {
			exec(t, w, `COMMIT`)
		} else {
			exec(t, w, `ROLLBACK`)
			want = before
		}
		if got := sum(r); got != want {
			t.Fatalf("after the transaction the other connection reads %s, want %s", got, want)
		}
	})
	exec(t, r, `PRAGMA integrity_check`)
}

// TestLogBufferMode: without a write-ahead log there is nothing to buffer.
func TestLogBufferMode(t *testing.T) {
	if err := open(t).BufferLog(); err == nil {
		t.Error("BufferLog accepts a connection without a write-ahead log")
	}
}
