package postgres

import (
	"fmt"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// TestCheckKept: a check corrects the recorded number of kept messages.
func TestCheckKept(t *testing.T) {
	url := database(t)
	s := open(t, Options{URL: url, DeletedRetention: time.Hour})
	a, inbox := addAccount(t, s, "ada")
	for n := range 3 {
		add(t, s, inbox, mail(n, 1000), imap.FlagDeleted)
	}
	if _, err := s.Expunge(t.Context(), inbox, imap.UIDSetNum(1, 3)); err != nil {
		t.Fatal(err)
	}
	exec(t, url, `UPDATE kept SET messages = 7, size = 1`)
	for _, repair := range []bool{true, false} {
		var list []mailstore.Finding
		if err := s.Check(t.Context(), mailstore.CheckOptions{Repair: repair}, func(f mailstore.Finding) { list = append(list, f) }); err != nil {
			t.Fatal(err)
		}
		if repair != (len(list) == 1 && list[0].Repaired) || !repair && len(list) > 0 {
			t.Errorf("repair %v: %+v", repair, list)
		}
	}
	if kept, err := mailstore.KeptUsage(t.Context(), s, a); err != nil || kept.Messages != 2 || kept.Storage < 2000 {
		t.Errorf("kept: %+v, %v", kept, err)
	}
}

// BenchmarkExpunge deletes 10,000 messages of 4 KB, with and without keeping them.
func BenchmarkExpunge(b *testing.B) {
	const n = 10_000
	all := imap.UIDSet{{Start: 1, Stop: n}}
	for _, retention := range []time.Duration{0, time.Hour} {
		b.Run(fmt.Sprintf("kept=%v", retention > 0), func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				s, inbox := filled(b, n, 4000)
				s.o.DeletedRetention = retention
				if _, err := s.UpdateFlags(b.Context(), inbox, all, mailstore.FlagUpdate{Flags: mailbox.NewFlags(imap.FlagDeleted)}); err != nil {
					b.Fatal(err)
				}
				b.StartTimer()
				for uids := range uidset.Chunks(all, mailstore.ChunkSize) {
					if _, err := s.Expunge(mailstore.WithActor(b.Context(), "ada@example.org from 192.0.2.7 (Thunderbird 140.2.0)"), inbox, uids); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
