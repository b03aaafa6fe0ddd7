package sqlite

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"
)

// cost returns the CPU time of this process, and the bytes that it has written.
func cost(b *testing.B) (cpu time.Duration, written int64) {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	counters, _ := os.ReadFile("/proc/self/io")
	var read int64
	if _, err := fmt.Sscanf(string(counters), "rchar: %d\nwchar: %d", &read, &written); err != nil {
		b.Skip("this system does not count written bytes")
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()), written
}

// BenchmarkErasure measures what overwriting costs the deletion of 2,000 messages: EXPUNGE that keeps
// them, the end of their retention, and Erase.
func BenchmarkErasure(b *testing.B) {
	const n = 2000
	for _, size := range []int{4000, 40_000} {
		for _, mode := range []string{"OFF", "ON"} {
			b.Run(fmt.Sprintf("size=%d/secure_delete=%s", size, mode), func(b *testing.B) {
				for b.Loop() {
					s, inbox := filled(b, n, size)
					measure := func(name string, run func() error) {
						cpuBefore, writtenBefore := cost(b)
						if err := errors.Join(run(), s.wal.checkpoint()); err != nil {
							b.Fatal(err)
						}
						cpu, written := cost(b)
						b.ReportMetric(float64((cpu-cpuBefore).Microseconds())/n, name+"-cpu-µs/msg")
						b.ReportMetric(float64(written-writtenBefore)/n, name+"-B/msg")
					}
					if err := errors.Join(s.exec(b.Context(), "test", `PRAGMA secure_delete = `+mode), s.wal.checkpoint()); err != nil {
						b.Fatal(err)
					}
					s.o.DeletedRetention = time.Hour
					measure("expunge", func() error {
						expungeAll(b, s, inbox, n)
						return nil
					})
					s.o.DeletedRetention = 0
					measure("expire", func() error { return s.Maintain(b.Context()) })
					measure("erase", func() error {
						_, err := s.Erase(b.Context())
						return err
					})
				}
			})
		}
	}
}
