package importlog

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// A partList is a Store with one log, which fails after a number of changes.
type partList struct {
	parts   []Part
	changes int
}

var errKilled = errors.New("killed")

func (s *partList) ImportParts(context.Context, string) ([]Part, error) { return s.parts, nil }

func (s *partList) AddImportPart(_ context.Context, _ string, p Part) error {
	if s.changes == 0 {
		return errKilled
	}
	s.changes--
	p.Data = slices.Clone(p.Data)
	s.parts = append(s.parts, p)
	return nil
}

func (s *partList) DeleteImportPart(_ context.Context, _ string, number int64) error {
	if s.changes == 0 {
		return errKilled
	}
	s.changes--
	s.parts = slices.DeleteFunc(s.parts, func(p Part) bool { return p.Number == number })
	return nil
}

// TestInterruptedWrites stops a series of writes after each change of the store. The log must then
// have each write completely or not at all, and be usable.
func TestInterruptedWrites(t *testing.T) {
	long := strings.Repeat("x", 2*partSize) + "\n"
	writes := []struct {
		lines    string
		replaces bool
	}{{"a\n", false}, {long, false}, {"b" + long, true}, {"c\n", false}, {"", true}, {"d\n", true}}
	open := func(store *partList) *Log {
		l, err := Open(t.Context(), store, "log")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	for changes := 0; ; changes++ {
		store := &partList{changes: changes}
		l := open(store)
		var before, after string
		var err error
		for _, w := range writes {
			before = after
			if w.replaces {
				after = w.lines
				err = l.Replace(t.Context(), []byte(w.lines))
			} else {
				after += w.lines
				l.Write([]byte(w.lines))
				err = l.Save(t.Context())
			}
			if err != nil {
				break
			}
		}
		if err == nil {
			if len(store.parts) != 1 || string(open(store).stored) != after {
				t.Errorf("%d parts are left, want only the last write", len(store.parts))
			}
			return
		}
		l = open(store)
		got := string(l.stored)
		if got != before && got != after {
			t.Fatalf("after %d changes: %.20q of %d bytes", changes, got, len(got))
		}
		store.changes = 1
		l.Write([]byte("next\n"))
		if err := l.Save(t.Context()); err != nil || string(open(store).stored) != got+"next\n" {
			t.Fatalf("after %d changes, the next write is not added: %v", changes, err)
		}
	}
}

// A lossyList refuses numbers that are in use, and fails in one of its writes.
type lossyList struct {
	partList
	failIn  int  // writes until the one that fails
	commits bool // that write is stored nevertheless
}

func (s *lossyList) AddImportPart(_ context.Context, _ string, p Part) error {
	if slices.ContainsFunc(s.parts, func(other Part) bool { return other.Number == p.Number }) {
		return &mailbox.Error{Kind: mailbox.AlreadyExists}
	}
	s.failIn--
	if s.failIn != 0 || s.commits {
		s.parts = append(s.parts, p)
	}
	if s.failIn == 0 {
		return context.Canceled
	}
	return nil
}

// TestSaveAfterError: whichever part of a write fails, and whether or not it was stored, the next Save
// leaves each line in the log exactly once.
func TestSaveAfterError(t *testing.T) {
	long := strings.Repeat("x", 2*partSize) + "\n"
	for _, commits := range []bool{false, true} {
		for failIn := 1; failIn <= 3; failIn++ {
			store := &lossyList{failIn: failIn, commits: commits}
			l, _ := Open(t.Context(), store, "log")
			l.Write([]byte(long))
			if err := l.Save(t.Context()); err == nil {
				t.Fatal("no error")
			}
			l.Write([]byte("next\n"))
			err := l.Save(t.Context())
			if got, _ := join(store.parts); err != nil || string(got) != long+"next\n" {
				t.Errorf("part %d fails, stored %v: the log has %d bytes, %v", failIn, commits, len(got), err)
			}
		}
	}
}

// TestOtherWriterAfterError: a Log does not mistake the part of another process for its own.
func TestOtherWriterAfterError(t *testing.T) {
	store := &lossyList{failIn: 1}
	l, _ := Open(t.Context(), store, "log")
	l.Write([]byte("mine\n"))
	if err := l.Save(t.Context()); err == nil {
		t.Fatal("no error")
	}
	store.parts = []Part{{First: true, Last: true, Data: []byte("other\n")}}
	if err := l.Save(t.Context()); !errors.Is(err, ErrBusy) {
		t.Errorf("got %v, want ErrBusy", err)
	}
}
