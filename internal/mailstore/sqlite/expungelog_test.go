package sqlite

import (
	"slices"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
)

// TestTrimExpunged checks that a row goes only if it and all earlier ones of its mailbox have expired.
func TestTrimExpunged(t *testing.T) {
	t.Parallel()
	const retention = 24 * time.Hour
	recent := time.Now().Unix()
	expired := time.Now().Add(-2 * retention).Unix()
	future := time.Now().Add(2 * retention).Unix()
	cases := []struct {
		name  string
		times []int64 // of the ModSeqs 1, 2 and so on
		want  []int64 // the remaining ModSeqs
	}{
		{"none expired", []int64{recent, recent}, []int64{1, 2}},
		{"some expired", []int64{expired, expired, recent}, []int64{3}},
		{"all expired", []int64{expired, expired}, nil},
		{"future date first", []int64{future, expired}, []int64{1, 2}},
		{"future date in between", []int64{expired, future, expired}, []int64{2, 3}},
		{"clock set back", []int64{expired, recent, expired, recent}, []int64{2, 3, 4}},
	}
	cases = slices.Repeat(cases, maintenanceStep/3) // more mailboxes than one step trims

	s := open(t, Options{ExpungeRetention: retention})
	err := s.write(t.Context(), "fill", func(t *tx) error {
		for i, c := range cases {
			for j, at := range c.times {
				t.Exec(`INSERT INTO expunged VALUES (?, ?, ?, x'010200')`, i+1, j+1, at)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	scan := func(r *sqlite3.Stmt) int64 { return r.Int(0) }
	for i, c := range cases {
		got, err := s.readAll(t.Context(), "test", `SELECT modseq FROM expunged WHERE box = ? ORDER BY modseq`, scan, i+1)
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("mailbox %d, %s: got the ModSeqs %v, %v; want %v", i+1, c.name, got, err, c.want)
		}
	}
}
