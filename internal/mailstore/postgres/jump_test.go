package postgres

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// TestJumpInSteps declares restores of a store with more mailboxes than one step takes. Each request
// must see its mailbox after the jump, long before the jump is finished.
func TestJumpInSteps(t *testing.T) {
	o := Options{URL: database(t), Blobs: blobs(t), NoMaintenance: true}
	s := open(t, o)
	s.stop() // nothing finishes the jump
	s.tasks.Wait()
	addAccount(t, s, "many")
	exec(t, o.URL, `INSERT INTO mailboxes (account, id, name, use, uidvalidity) SELECT account, uuid_send(gen_random_uuid()), n::text, '', 1
		FROM accounts, generate_series(1, $1::integer) AS n`, 2*maintenanceStep)
	ctx := t.Context()
	// Each request returns a ModSeq of the mailbox.
	requests := map[string]func(mailbox.AccountID, mailbox.ID) (mailbox.ModSeq, error){
		"List": func(a mailbox.AccountID, _ mailbox.ID) (mailbox.ModSeq, error) {
			list, err := s.List(ctx, a)
			return append(list, mailstore.Info{})[0].ModSeq, err
		},
		"Lookup": func(a mailbox.AccountID, _ mailbox.ID) (mailbox.ModSeq, error) {
			info, err := s.Lookup(ctx, a, mailbox.Inbox)
			return info.ModSeq, err
		},
		"Snapshot": func(_ mailbox.AccountID, id mailbox.ID) (mailbox.ModSeq, error) {
			snap, err := s.Snapshot(ctx, id)
			if err != nil {
				return 0, err
			}
			return snap.ModSeq, nil
		},
		"ChangesSince": func(_ mailbox.AccountID, id mailbox.ID) (mailbox.ModSeq, error) {
			if c, ok, err := s.ChangesSince(ctx, id, 1); ok || err != nil {
				return 0, fmt.Errorf("changes from before the jump: %+v, %v", c, err)
			}
			info, err := s.Snapshot(ctx, id)
			return info.ModSeq, err
		},
		"Page": func(_ mailbox.AccountID, id mailbox.ID) (mailbox.ModSeq, error) {
			var p mailstore.Page
			err := s.Page(ctx, id, imap.UIDSet{{Start: 1, Stop: 1}}, mailstore.FieldFlags, 1, &p)
			return append(p.Rows, mailstore.Row{})[0].ModSeq, err
		},
		"Append": func(_ mailbox.AccountID, id mailbox.ID) (mailbox.ModSeq, error) {
			c, err := try(s, id, mail(2, 100))
			if err != nil {
				return 0, err
			}
			return c.Prev, nil
		},
		"Survey": func(a mailbox.AccountID, _ mailbox.ID) (m mailbox.ModSeq, err error) {
			err = s.Survey(ctx, a, func(l *Leaving) error {
				m = mailbox.ModSeq(l.boxes[0].modseq)
				return nil
			})
			return m, err
		},
	}
	accounts, boxes := make(map[string]mailbox.AccountID), make(map[string]mailbox.ID)
	for name := range requests {
		accounts[name], boxes[name] = addAccount(t, s, strings.ToLower(name))
		add(t, s, boxes[name], mail(1, 100))
	}
	restore := func() {
		exec(t, o.URL, `UPDATE store SET life = 'restored'`)
		s.pool.Reset()
	}
	restore()
	for name, request := range requests {
		if m, err := request(accounts[name], boxes[name]); m != 2+modseqJump || err != nil {
			t.Errorf("%s: modseq %d, %v", name, m, err)
		}
	}
	if n := one[int](t, o.URL, `SELECT count(*) FROM mailboxes WHERE uidnext > 10`); n != maintenanceStep+len(requests) {
		t.Errorf("%d mailboxes have jumped", n)
	}
	const recordedQuery = `SELECT life FROM store`
	incarnation := one[string](t, o.URL, incarnationQuery)
	if sameIncarnation(one[string](t, o.URL, recordedQuery), incarnation) {
		t.Error("a node of an earlier version would use mailboxes that have not jumped")
	}
	if _, inbox := addAccount(t, s, "new"); add(t, s, inbox, mail(1, 100)) != 1 {
		t.Error("a new mailbox has jumped")
	}
	exec(t, o.URL, `DELETE FROM mailboxes WHERE box = (SELECT max(box) FROM mailboxes)`)

	// After a second jump, all mailboxes have made two, also those that have missed the first one.
	restore()
	other := open(t, o)
	eventually(t, func() bool { return !other.jumping() })
	if n := one[int](t, o.URL, fmt.Sprint(`SELECT count(*) FROM mailboxes WHERE uidnext / `, uidJump, ` <> 2 OR modseq / `, int64(modseqJump), ` <> 2`)); n != 0 {
		t.Errorf("%d mailboxes have not made two jumps", n)
	}
	if recorded := one[string](t, o.URL, recordedQuery); recorded != incarnation {
		t.Errorf("after the jump the life is %q, want %q", recorded, incarnation)
	}
}

// BenchmarkJump measures how long the first write after a restore waits, and reports the time until
// all mailboxes have jumped.
func BenchmarkJump(b *testing.B) {
	for _, boxes := range []int{1000, 600_000} {
		b.Run(fmt.Sprint("mailboxes=", boxes), func(b *testing.B) {
			s := open(b, Options{NoMaintenance: true})
			exec(b, s.o.URL, `INSERT INTO accounts (id) SELECT uuid_send(gen_random_uuid()) FROM generate_series(1, $1::integer)`, boxes/10)
			exec(b, s.o.URL, `INSERT INTO mailboxes (account, id, name, use, uidvalidity) SELECT account, uuid_send(gen_random_uuid()), n::text, '', 1
				FROM accounts, generate_series(1, 10) AS n`)
			_, inbox := addAccount(b, s, "ada")
			for b.Loop() {
				exec(b, s.o.URL, `UPDATE store SET life = 'restored'`)
				s.pool.Reset()
				add(b, s, inbox, mail(1, 100))
				b.StopTimer()
				begun := time.Now()
				for s.jumping() {
					testwait.Pace(b.Context(), 100*time.Millisecond)
				}
				b.ReportMetric(time.Since(begun).Seconds(), "s/all")
				b.StartTimer()
			}
		})
	}
}
