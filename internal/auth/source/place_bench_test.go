package source

import (
	"database/sql"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"
)

// BenchmarkPlace finds the servers of 100,000 users on 50 servers in a file of SQLite: with a question
// for each login, and with remembered answers. It reports the median, and the memory for all answers.
func BenchmarkPlace(b *testing.B) {
	const users, servers = 100_000, 50
	file := filepath.Join(b.TempDir(), "users.db")
	db, err := sql.Open("sqlite", "file:"+file)
	if err != nil {
		b.Fatal(err)
	}
	_, err = db.Exec(fmt.Sprintf(`CREATE TABLE users (email TEXT PRIMARY KEY, host TEXT) WITHOUT ROWID;
		WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i+1 FROM n WHERE i < %d)
		INSERT INTO users SELECT 'user' || i || '@example.org', 'imap' || (i %% %d) || '.example.org' FROM n`, users-1, servers))
	if err != nil {
		b.Fatal(err)
	}
	db.Close()
	backend, err := NewSQL(SQLOptions{DSN: "sqlite:" + file, Query: "SELECT host FROM users WHERE email = {user}", Connections: 10, Timeout: time.Second})
	if err != nil {
		b.Fatal(err)
	}
	s := NewSource(SourceOptions{Name: "places", Backend: backend, Timeout: 5 * time.Second, Connections: 10, Remember: time.Hour, Size: users})
	defer backend.Close()
	ask := func(b *testing.B, i int, fresh bool) {
		p, err := s.Place(b.Context(), Login{User: fmt.Sprintf("user%d@example.org", i), Password: "secret"}, fresh)
		if want := fmt.Sprintf("imap%d.example.org", i%servers); err != nil || p.Host != want {
			b.Fatalf("%v, %v; want %s", p, err, want)
		}
	}
	for _, fresh := range []bool{true, false} {
		b.Run(map[bool]string{true: "asked", false: "remembered"}[fresh], func(b *testing.B) {
			memory := int64(0)
			if !fresh {
				before := heap()
				for i := range users {
					ask(b, i, false)
				}
				memory = heap() - before
			}
			var took []time.Duration
			for b.Loop() {
				begun := time.Now()
				ask(b, rand.N(users), fresh)
				took = append(took, time.Since(begun))
			}
			slices.Sort(took)
			b.ReportMetric(float64(memory)/users, "B/user")
			b.ReportMetric(float64(took[len(took)/2].Nanoseconds()), "median-ns")
		})
	}
}

// heap returns the bytes in use.
func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
