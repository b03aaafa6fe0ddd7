package sqlite

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"
)

// BenchmarkBackup makes backups while eight users store messages. The metric worst-ms is the
// longest time that one of them had to wait. To compare, the users also store messages without a
// backup.
func BenchmarkBackup(b *testing.B) {
	s := open(b, Options{})
	_, inbox := account(b, s, "ada")
	for n := range 5000 {
		add(b, s, inbox, mail(n, 20_000))
	}
	dir := b.TempDir()
	for _, backup := range []bool{false, true} {
		b.Run(fmt.Sprintf("backup=%v", backup), func(b *testing.B) {
			ctx, stop := context.WithCancel(b.Context())
			stored := make(chan time.Duration)
			var users sync.WaitGroup
			for n := range 8 {
				users.Go(func() {
					for ctx.Err() == nil {
						start := time.Now()
						add(b, s, inbox, mail(n, 8000))
						stored <- time.Since(start)
					}
				})
			}
			var worst time.Duration
			done := make(chan error, 1)
			for i := 0; b.Loop(); i++ {
				if backup {
					go func() { done <- s.Backup(ctx, filepath.Join(dir, fmt.Sprint(b.N, i))) }()
				}
				for n := 0; ; n++ {
					select {
					case err := <-done:
						if err != nil {
							b.Fatal(err)
						}
					case took := <-stored:
						worst = max(worst, took)
						if backup || n < 1000 {
							continue
						}
					}
					break
				}
			}
			stop()
			go func() { users.Wait(); close(stored) }()
			for range stored {
			}
			b.ReportMetric(float64(worst.Milliseconds()), "worst-ms")
		})
	}
}

// BenchmarkBackupAgain adds backups to a directory after one new message. The rate is that of reading
// the database.
func BenchmarkBackupAgain(b *testing.B) {
	s := open(b, Options{})
	_, inbox := account(b, s, "ada")
	for n := range 10_000 {
		add(b, s, inbox, mail(n, 50_000))
	}
	dir := b.TempDir()
	first, err := s.BackUp(b.Context(), dir, 2)
	if err != nil {
		b.Fatal(err)
	}
	b.SetBytes(first.Size)
	var written int64
	for b.Loop() {
		add(b, s, inbox, mail(1, 5000))
		done, err := s.BackUp(b.Context(), dir, 2)
		if err != nil {
			b.Fatal(err)
		}
		written = done.Written
	}
	b.ReportMetric(float64(written)/1024, "KiB-written")
}
