package sqlite

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
	"github.com/starling-mail/starling/mailbox"
)

// BenchmarkAppend appends 4 KB messages durably. The writers share one mailbox, or each has its
// own.
func BenchmarkAppend(b *testing.B) {
	for _, mode := range []string{"one", "each"} {
		for _, writers := range []int{1, 8, 32} {
			b.Run(fmt.Sprintf("mailbox=%s/writers=%d", mode, writers), func(b *testing.B) {
				s := open(b, Options{})
				boxes := make([]mailbox.ID, writers)
				for i := range boxes {
					if i > 0 && mode == "one" {
						boxes[i] = boxes[0]
					} else {
						_, boxes[i] = account(b, s, fmt.Sprint("user", i))
					}
				}
				var next atomic.Int64
				b.ResetTimer()
				report := cpu(b)
				var wg sync.WaitGroup
				for i := range writers {
					wg.Go(func() {
						for n := next.Add(1); n <= int64(b.N); n = next.Add(1) {
							add(b, s, boxes[i], mail(int(n), 4000))
						}
					})
				}
				wg.Wait()
				report(b.N)
				b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "appends/s")
			})
		}
	}
}

// filled returns a store with a mailbox of n messages, each of size bytes.
func filled(b *testing.B, n, size int) (*Store, mailbox.ID) {
	s := open(b, Options{})
	_, inbox := account(b, s, "ada")
	for i := 0; i < n; i += 500 {
		var list []mailstore.Incoming
		for j := range min(500, n-i) {
			list = append(list, mailstore.Incoming{Draft: receive(b, s, mail(i+j, size)), Flags: mailbox.NewFlags(imap.FlagSeen)})
		}
		if _, err := s.Append(context.Background(), inbox, list); err != nil {
			b.Fatal(err)
		}
		for _, m := range list {
			m.Draft.Discard()
		}
	}
	return s, inbox
}

// cpu measures the CPU time of the process from now on and reports it for each operation. On a busy
// machine, CPU time is more reliable than elapsed time.
func cpu(b *testing.B) (report func(ops int)) {
	spent := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	start := spent()
	return func(ops int) { b.ReportMetric(float64((spent()-start).Microseconds())/float64(ops), "cpu-µs/op") }
}

// BenchmarkPage reads 10,000 rows in pages of 500.
func BenchmarkPage(b *testing.B) {
	s, inbox := filled(b, 10_000, 2000)
	for name, fields := range map[string]mailstore.Fields{"flags": mailstore.FieldFlags, "envelope": mailstore.FieldEnvelope, "structure": mailstore.FieldStructure} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			var p mailstore.Page
			report := cpu(b)
			for b.Loop() {
				for at := imap.UID(1); ; at = p.Rows[len(p.Rows)-1].UID + 1 {
					if err := s.Page(b.Context(), inbox, imap.UIDSet{{Start: at, Stop: maxUID}}, fields, 500, &p); err != nil {
						b.Fatal(err)
					}
					if !p.More {
						break
					}
				}
			}
			report(b.N)
		})
	}
}

func BenchmarkSnapshot(b *testing.B) {
	s := open(b, Options{})
	_, inbox := account(b, s, "ada")
	d := receive(b, s, mail(1, 1000))
	defer d.Discard()
	list := make([]mailstore.Incoming, 10_000)
	for i := range list {
		list[i].Draft = d
	}
	for range 10 {
		if _, err := s.Append(b.Context(), inbox, list); err != nil {
			b.Fatal(err)
		}
	}
	b.Run("100k", func(b *testing.B) {
		report := cpu(b)
		defer func() { report(b.N) }()
		for b.Loop() {
			if _, err := s.Snapshot(b.Context(), inbox); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkUpdateFlags sets and clears a flag of 1 and of 1,000 messages.
func BenchmarkUpdateFlags(b *testing.B) {
	s, inbox := filled(b, 1000, 1000)
	for _, n := range []int{1, 1000} {
		b.Run(fmt.Sprint("messages=", n), func(b *testing.B) {
			op := imap.StoreFlagsAdd
			report := cpu(b)
			defer func() { report(b.N) }()
			for b.Loop() {
				if _, err := s.UpdateFlags(b.Context(), inbox, imap.UIDSet{{Start: 1, Stop: imap.UID(n)}},
					mailstore.FlagUpdate{Op: op, Flags: mailbox.NewFlags(imap.FlagFlagged)}); err != nil {
					b.Fatal(err)
				}
				op = imap.StoreFlagsAdd + imap.StoreFlagsDel - op
			}
		})
	}
}

func BenchmarkBody(b *testing.B) {
	for _, size := range []int{4_000, 20_000, 200_000} {
		b.Run(fmt.Sprint("size=", size), func(b *testing.B) {
			s, inbox := filled(b, 100, size)
			buf := make([]byte, size+200)
			uid := imap.UID(0)
			report := cpu(b)
			defer func() { report(b.N) }()
			for b.Loop() {
				uid = uid%100 + 1
				body, err := s.Body(b.Context(), inbox, uid)
				if err != nil {
					b.Fatal(err)
				}
				body.ReadAt(buf, 0)
				body.Close()
			}
		})
	}
}

// BenchmarkReceive receives messages without storing them.
func BenchmarkReceive(b *testing.B) {
	s := open(b, Options{})
	for _, size := range []int{4_000, 50_000} {
		m := mail(1, size)
		b.Run(fmt.Sprint("size=", size), func(b *testing.B) {
			b.SetBytes(int64(len(m)))
			for b.Loop() {
				d, err := s.Receive(b.Context(), bytes.NewReader(m), 1<<20)
				if err != nil {
					b.Fatal(err)
				}
				d.Discard()
			}
		})
	}
}

// BenchmarkBeside measures the APPENDs of a quiet user while another user makes large changes.
func BenchmarkBeside(b *testing.B) {
	storetest.Beside(b, 100_000, func(b *testing.B) mailstore.Store { return open(b, Options{}) })
}
