package postgres

import (
	"testing"

	"github.com/emersion/go-imap/v2"
)

// TestUsageWithoutKeywords opens an account whose usage was recorded by an older version, which did
// not count keywords. Check must not report this, but a repair corrects it.
func TestUsageWithoutKeywords(t *testing.T) {
	s := open(t, checkable())
	a, _ := populate(t, s)
	right, err := s.Quota(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	same := func(when string, want int64) {
		t.Helper()
		if q, err := s.Quota(t.Context(), a); err != nil || q.Usage.Storage != want {
			t.Errorf("%s %d bytes are used, want %d; %v", when, q.Usage.Storage, want, err)
		}
	}
	without := right.Usage.Storage - 2*int64(len("Work"))
	exec(t, s.o.URL, `UPDATE accounts SET storage = storage - 8`)
	if list := check(t, s, false); len(list) > 0 {
		t.Errorf("check: %+v", list)
	}
	same("after a check", without)
	if list := repair(t, s); len(list) > 0 {
		t.Errorf("repair: %+v", list)
	}
	same("after a repair", right.Usage.Storage)

	// The deletion of the mailbox lowers the usage by more than was recorded. The usage must then
	// be 0, not negative.
	if _, err := s.Create(t.Context(), a, "last", nil); err != nil {
		t.Fatal(err)
	}
	last, err := s.Lookup(t.Context(), a, "last")
	if err != nil {
		t.Fatal(err)
	}
	add(t, s, last.ID, mail(1, 300), imap.Flag("Work"))
	exec(t, s.o.URL, `UPDATE accounts SET storage = 300`)
	if err := s.Delete(t.Context(), a, "last"); err != nil {
		t.Fatal(err)
	}
	same("after DELETE", 0)
	if was, is, err := s.RecountQuota(t.Context(), a, true); err != nil || was.Storage != 0 || is != right.Usage {
		t.Errorf("recount: %+v, %+v, %v", was, is, err)
	}
}
