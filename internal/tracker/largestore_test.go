package tracker

import (
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// TestLargeStore: a session is told only the changes of others, even if its own exceed the log's limits.
func TestLargeStore(t *testing.T) {
	const many = 2 * maxLogEntries
	for name, c := range map[string]struct {
		groups, groupSize int
		foreignBefore     int        // the group before which another session changes messages
		foreign           []imap.UID // the STORE itself changes message 1
	}{
		"alone":                  {groups: 2 * maxSuppressed, groupSize: 1},
		"after another change":   {groups: many, groupSize: 1, foreign: []imap.UID{2}},
		"around another change":  {groups: many, groupSize: 1, foreignBefore: 9, foreign: []imap.UID{2}},
		"of the same message":    {groups: many, groupSize: 1, foreignBefore: 9, foreign: []imap.UID{1}},
		"all chunks in one step": {groups: 1, groupSize: many, foreign: []imap.UID{2}},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				for group := range c.groups {
					if group == c.foreignBefore && c.foreign != nil {
						s.flag("$Other", c.foreign...)
					}
					s.storeSilently(c.groupSize)
				}
				var told []imap.UID
				for _, row := range s.flush().Flags {
					told = append(told, row.UID)
				}
				if !slices.Equal(told, c.foreign) {
					s.Errorf("got the flags of %v, want those of %v", told, c.foreign)
				}
				s.want("the STORE has ended", s.v.transient == nil, true)
			})
		})
	}
}

// storeSilently changes message 1 several times, and then suppresses these Changes.
func (s *scene) storeSilently(chunks int) {
	s.v.BeginStore()
	var changes []*mailbox.Change
	for range chunks {
		changes = append(changes, s.flag("$Own", 1))
	}
	for _, change := range changes {
		s.v.SuppressChange(change)
	}
}

// TestStalledStore: a client that stops reading cannot make the log grow for ever.
func TestStalledStore(t *testing.T) {
	inScene(t, func(s *scene) {
		s.v.BeginStore()
		for range 2 * maxSuppressed {
			s.flag("$Other", 2)
		}
		if got, limit := len(s.t.log.entries), maxLogEntries+trimEvery; got > limit {
			s.Errorf("the log has %d entries, want at most %d", got, limit)
		}
		s.catchUp()
	})
}

func TestRangesBetween(t *testing.T) {
	set := imap.UIDSet{{Start: 2, Stop: 3}, {Start: 5, Stop: 5}, {Start: 8, Stop: 11}}
	for first := imap.UID(1); first <= 12; first++ {
		for last := first; last <= 12; last++ {
			isOutside := func(r imap.UIDRange) bool { return r.Stop < first || r.Start > last }
			want := slices.DeleteFunc(slices.Clone(set), isOutside)
			if got := rangesBetween(set, first, last); !slices.Equal(got, want) {
				t.Errorf("%d to %d: got %v, want %v", first, last, got, want)
			}
		}
	}
}

// TestPortionAfterError: the portions share the memory of one set, and a failed one is repeated.
func TestPortionAfterError(t *testing.T) {
	inScene(t, func(s *scene) {
		s.flag("$Work", 1, 2, 3)
		s.t.log.entries[0].exact = false // so the flags come from the store
		var u Update
		for uid := imap.UID(1); uid <= 3; uid++ {
			s.t.cache = nil
			s.store.fail(errDown)
			s.want("Flush has failed", s.v.Flush(s.Context(), true, 1, &u) != nil, true)
			s.store.fail(nil)
			s.must(s.v.Flush(s.Context(), true, 1, &u))
			if len(u.Flags) != 1 || u.Flags[0].UID != uid {
				s.Fatalf("got %v, want the flags of message %d", u.Flags, uid)
			}
		}
		s.want("more", u.More, false)
	})
}
