package storetest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Beside measures the APPENDs of a quiet user while another user makes large changes to a mailbox
// of n messages. For each change, Beside reports the duration of the change, and the median and the
// slowest APPEND meanwhile. Run it with -benchtime 1x.
func Beside(b *testing.B, n int, open func(b *testing.B) mailstore.Store) {
	for b.Loop() {
		s := open(b)
		m := &beside{B: b, s: s, uids: imap.UIDSet{{Start: 1, Stop: imap.UID(n)}}}
		var inbox, other, moved mailbox.ID
		var busy mailbox.AccountID
		busy, inbox = m.user("busy")
		_, m.quiet = m.user("quiet")
		m.draft = m.receive(0)
		m.measure("nothing", func(ctx context.Context) error { // the baseline of this machine
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			<-ctx.Done()
			return nil
		})
		m.measure("import", func(ctx context.Context) error { return m.fill(ctx, inbox, n) })
		other, moved = m.box(busy, "other"), m.box(busy, "moved")
		m.measure("copy", func(ctx context.Context) error {
			_, err := s.Copy(ctx, inbox, other, m.uids)
			return err
		})
		m.measure("move", func(ctx context.Context) error {
			_, err := s.Move(ctx, other, moved, m.uids)
			return err
		})
		m.measure("rename-inbox", func(ctx context.Context) error { return s.Rename(ctx, busy, mailbox.Inbox, "old") })
		m.measure("store", func(ctx context.Context) error {
			return m.chunks(func(uids imap.UIDSet) error {
				_, err := s.UpdateFlags(ctx, moved, uids, adding(imap.FlagDeleted))
				return err
			})
		})
		m.measure("expunge", func(ctx context.Context) error {
			return m.chunks(func(uids imap.UIDSet) error {
				_, err := s.Expunge(ctx, moved, uids)
				return err
			})
		})
		m.measure("recount", func(ctx context.Context) error {
			_, _, err := s.RecountQuota(ctx, busy, true)
			return err
		})
		m.measure("check", func(ctx context.Context) error {
			return s.Check(ctx, mailstore.CheckOptions{Repair: true}, func(f mailstore.Finding) { b.Errorf("%+v", f) })
		})
		m.measure("backup", func(ctx context.Context) error {
			_, err := s.BackUp(ctx, b.TempDir(), 1)
			if mailbox.KindOf(err) == mailbox.Cannot { // the store has its own tools
				return nil
			}
			return err
		})
		m.measure("delete", func(ctx context.Context) error { return s.Delete(ctx, busy, "old") })
		m.measure("maintenance", func(ctx context.Context) error { return maintain(ctx, s) })
		m.draft.Discard()
	}
}

// A beside is one run of Beside.
type beside struct {
	*testing.B
	s     mailstore.Store
	uids  imap.UIDSet
	quiet mailbox.ID // INBOX of the quiet user
	draft mailstore.Draft
}

func (m *beside) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *beside) user(name string) (mailbox.AccountID, mailbox.ID) {
	u, err := m.s.AddUser(m.Context(), mailbox.User{Name: name}, nil)
	m.must(err)
	info, err := m.s.Lookup(m.Context(), u.Account, mailbox.Inbox)
	m.must(err)
	return u.Account, info.ID
}

func (m *beside) box(a mailbox.AccountID, name string) mailbox.ID {
	info, err := m.s.Create(m.Context(), a, name, nil)
	m.must(err)
	return info.ID
}

func (m *beside) receive(n int) mailstore.Draft {
	mail := fmt.Appendf(nil, "Subject: %d\r\nMessage-ID: <%d@example.org>\r\n\r\nHello.\r\n", n, n)
	d, err := m.s.Receive(m.Context(), bytes.NewReader(mail), 1000)
	m.must(err)
	return d
}

// fill appends n messages in batches, as an import does.
func (m *beside) fill(ctx context.Context, box mailbox.ID, n int) error {
	for i := 0; i < n; {
		var list []mailstore.Incoming
		for ; i < n && len(list) < 100; i++ {
			list = append(list, mailstore.Incoming{Draft: m.receive(i)})
		}
		_, err := m.s.Append(ctx, box, list)
		for _, l := range list {
			l.Draft.Discard()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// chunks calls the function do for each piece of the mailbox. The pieces are as large as those of
// STORE and EXPUNGE.
func (m *beside) chunks(do func(imap.UIDSet) error) error {
	for uids := range uidset.Chunks(m.uids, mailstore.ChunkSize) {
		if err := do(uids); err != nil {
			return err
		}
	}
	return nil
}

// measure makes a large change while the quiet user appends, and logs how long both take.
func (m *beside) measure(name string, do func(context.Context) error) {
	done := make(chan error, 1)
	start := time.Now()
	go func() { done <- do(m.Context()) }()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	var took []time.Duration
	for {
		select {
		case err := <-done:
			if err != nil {
				m.Fatalf("%s: %v", name, err)
			}
			whole := time.Since(start)
			if len(took) == 0 {
				took = append(took, 0)
			}
			slices.Sort(took)
			p99 := took[len(took)*99/100]
			m.Logf("%-12s %6d ms; APPENDs meanwhile: %4d, median %5.1f ms, p99 %5.1f ms, slowest %6.1f ms",
				name, whole.Milliseconds(), len(took), ms(took[len(took)/2]), ms(p99), ms(took[len(took)-1]))
			m.ReportMetric(ms(took[len(took)-1]), name+"-ms")
			return
		case <-tick.C:
			begin := time.Now()
			_, err := m.s.Append(m.Context(), m.quiet, []mailstore.Incoming{{Draft: m.draft}})
			m.must(err)
			took = append(took, time.Since(begin))
		}
	}
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
