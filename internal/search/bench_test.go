package search

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/events/durable"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sqlite"
	"github.com/starling-mail/starling/mailbox"
)

// benchMails returns mails of 5 KB with invented words. One in 100 has the word "lantern".
func benchMails(n int) [][]byte {
	r := rand.New(rand.NewPCG(1, 0))
	syllables := strings.Fields("an ter con men sta ti on re per ing ed er ly pro com for in ex al ment ver tion able ress light house water paper")
	words := make([]string, 5000)
	for i := range words {
		for range 1 + r.IntN(4) {
			words[i] += syllables[r.IntN(len(syllables))]
		}
	}
	list := make([][]byte, n)
	for i := range list {
		b := fmt.Appendf(nil, "Received: from mx.example.net by mail.example.org with ESMTPS id %x\r\nDKIM-Signature: v=1; d=example.net; b=%x%x%x%x%x%x%x%x\r\n"+
			"From: Ada <ada%d@example.org>\r\nSubject: %s\r\nMessage-ID: <%x@example.net>\r\n\r\n",
			r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(), r.IntN(100), words[r.IntN(5000)], r.Uint64())
		for len(b) < 5000 {
			for range 10 {
				b = append(append(b, words[min(r.IntN(5000), r.IntN(5000))]...), ' ')
			}
			b = append(b, "\r\n"...)
		}
		if i%100 == 50 {
			b = append(b, "the lantern\r\n"...)
		}
		list[i] = b
	}
	return list
}

// openBench opens an embedded store with one mailbox.
func openBench(b *testing.B, publish mailstore.Publish) (*sqlite.Store, mailbox.ID) {
	s, err := sqlite.Open(context.Background(), sqlite.Options{Dir: b.TempDir(), Publish: publish})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { s.Close() })
	u, err := s.AddUser(context.Background(), mailbox.User{Name: "ada"}, nil)
	if err != nil {
		b.Fatal(err)
	}
	box, err := s.Lookup(context.Background(), u.Account, mailbox.Inbox)
	if err != nil {
		b.Fatal(err)
	}
	return s, box.ID
}

func appendBench(b *testing.B, s *sqlite.Store, box mailbox.ID, mails [][]byte) {
	var list []mailstore.Incoming
	for _, m := range mails {
		d, err := s.Receive(context.Background(), bytes.NewReader(m), 1<<30)
		if err != nil {
			b.Fatal(err)
		}
		defer d.Discard()
		list = append(list, mailstore.Incoming{Draft: d})
	}
	if _, err := s.Append(context.Background(), box, list); err != nil {
		b.Fatal(err)
	}
}

// BenchmarkIndex builds the index of 10,000 messages of 5 KB, and searches for a word that 1 % of
// them have.
func BenchmarkIndex(b *testing.B) {
	s, box := openBench(b, nil)
	mails := benchMails(10_000)
	for i := 0; i < len(mails); i += 1000 {
		appendBench(b, s, box, mails[i:i+1000])
	}
	m := NewMaintainer(Options{Store: s}, func(int) {})
	b.Run("build", func(b *testing.B) {
		before := cpuTime(b)
		for b.Loop() {
			if err := m.Rebuild(b.Context(), box); err != nil {
				b.Fatal(err)
			}
		}
		b.ReportMetric(float64(len(mails)*b.N)/b.Elapsed().Seconds(), "messages/s")
		b.ReportMetric(float64(len(mails)*b.N)/(cpuTime(b)-before).Seconds(), "messages/CPU-s")
		status, err := m.Status(b.Context(), box)
		if err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(float64(status.Size)/float64(len(mails)), "index-B/message")
	})
	b.Run("search", func(b *testing.B) {
		searcher := NewSearcher(s, nil, zerolog.Nop())
		found := uint32(0)
		for b.Loop() {
			uids, err := searcher.Search(b.Context(), box, imap.UIDSet{{Start: 1, Stop: 10_000}}, imapwire.SearchText{In: imapwire.InBody, Text: "lantern"})
			if err != nil {
				b.Fatal(err)
			}
			found = uidset.Count(uids)
		}
		b.ReportMetric(float64(found), "candidates")
	})
}

// cpuTime returns the CPU time that this process has used. On a busy machine, the CPU time of a
// benchmark varies less than its duration.
func cpuTime(b *testing.B) time.Duration {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		b.Fatal(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// BenchmarkAppend appends messages of 5 KB, with and without an Indexer that runs at the same time.
func BenchmarkAppend(b *testing.B) {
	mails := benchMails(2000)
	for _, indexed := range []bool{false, true} {
		b.Run(fmt.Sprintf("indexed=%v", indexed), func(b *testing.B) {
			events := make(chan []mailbox.Event, 1<<20)
			s, box := openBench(b, func(e []mailbox.Event) { events <- e })
			done := make(chan struct{})
			go func() {
				defer close(done)
				ix := NewIndexer(Options{Store: s, Rate: 500})
				defer ix.Close()
				for e := range events {
					if indexed && e[0].Mailbox == box {
						ix.handle(context.Background(), durable.Delivery{Events: e, Attempt: 1})
					}
				}
			}()
			i := 0
			for b.Loop() {
				appendBench(b, s, box, mails[i%len(mails):i%len(mails)+1])
				i++
			}
			b.StopTimer()
			close(events)
			<-done
		})
	}
}
