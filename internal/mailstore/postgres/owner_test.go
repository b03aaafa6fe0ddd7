package postgres

import (
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/cleanup"
)

// cleanUp does all maintenance that concerns blobs.
func cleanUp(t *testing.T, s *Store) {
	t.Helper()
	if err := s.collectOrphans(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := s.Maintain(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func changeRecord(t *testing.T, s *Store, change func(*cleanup.Record)) {
	t.Helper()
	_, err := s.step(t.Context(), func(tx *tx) (bool, error) {
		tx.extendIdleTimeout()
		if err := tx.flush(); err != nil { // takes the lock
			return false, err
		}
		r, err := ownerBlob{s}.Load(t.Context())
		if err != nil {
			return false, err
		}
		change(r)
		return false, ownerBlob{s}.Save(t.Context(), r)
	})
	if err != nil {
		t.Fatal(err)
	}
}

// ageRecord moves the times in the owner's record into the past.
func ageRecord(t *testing.T, s *Store, age time.Duration) {
	t.Helper()
	changeRecord(t, s, func(r *cleanup.Record) {
		r.Renewed = r.Renewed.Add(-age)
		for id, since := range r.Quarantine {
			r.Quarantine[id] = since.Add(-age)
		}
	})
}

// TestPhysicalClone gives the record another server, as a clone and a restarted server find it.
func TestPhysicalClone(t *testing.T) {
	for name, c := range map[string]struct {
		advanced int64 // by the other server
		silent   time.Duration
		left     int
		problem  string
	}{
		"fresh clone or restart": {left: 1, problem: "takes them over at"},
		"takeover":               {silent: cleanup.ServerWait, left: 1, problem: "stay in quarantine"},
		"clone, later":           {advanced: 1, silent: 10 * cleanup.LineWait, left: 1, problem: "older copy or a clone"},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, Options{BodyGrace: time.Microsecond, NoMaintenance: true})
			_, inbox := addAccount(t, s, "ada")
			add(t, s, inbox, mail(1, 300_000))
			cleanUp(t, s)
			changeRecord(t, s, func(r *cleanup.Record) {
				r.Server = "production"
				r.Position += c.advanced
			})
			ageRecord(t, s, c.silent)
			expunge(t, s, inbox)
			cleanUp(t, s)
			problem := ""
			for _, p := range s.cleaner.Problems() {
				problem += p.Text
			}
			if n := count(t, s); n != c.left || !strings.Contains(problem, c.problem) || c.problem == "" && problem != "" {
				t.Errorf("%d blobs, problem %q; want %d, %q", n, problem, c.left, c.problem)
			}
		})
	}
}

// TestOwnerAdvances checks that an idle owner leaves its clones behind.
func TestOwnerAdvances(t *testing.T) {
	s := open(t, Options{NoMaintenance: true})
	cleanUp(t, s)
	var before, after int64
	changeRecord(t, s, func(r *cleanup.Record) { before = r.Position })
	ageRecord(t, s, cleanup.RenewEvery)
	cleanUp(t, s)
	changeRecord(t, s, func(r *cleanup.Record) { after = r.Position })
	if after != before+1 {
		t.Errorf("the position went from %d to %d", before, after)
	}
}

// TestQuarantineAfterTakeover checks the ways in which the blobs of deleted messages leave it.
func TestQuarantineAfterTakeover(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Store) error{
		"old blob": func(t *testing.T, s *Store) error {
			return s.exec(t.Context(), "age", `UPDATE dead_blobs SET at = at - interval '31 days'`)
		},
		"old takeover": func(t *testing.T, s *Store) error {
			changeRecord(t, s, func(r *cleanup.Record) { r.Probation = r.Probation.Add(-cleanup.QuarantineTime) })
			return nil
		},
		"confirmed": func(t *testing.T, s *Store) error { return s.ResumeCleanup(t.Context()) },
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, Options{BodyGrace: time.Microsecond, NoMaintenance: true})
			_, inbox := addAccount(t, s, "ada")
			add(t, s, inbox, mail(1, 300_000))
			cleanUp(t, s)
			changeRecord(t, s, func(r *cleanup.Record) { r.Server = "production" })
			ageRecord(t, s, cleanup.ServerWait)
			expunge(t, s, inbox)
			cleanUp(t, s)
			if n := count(t, s); n != 1 {
				t.Fatalf("%d blobs after the takeover", n)
			}
			if err := end(t, s); err != nil {
				t.Fatal(err)
			}
			cleanUp(t, s)
			if n := count(t, s); n != 0 {
				t.Errorf("%d blobs after the quarantine", n)
			}
		})
	}
}
