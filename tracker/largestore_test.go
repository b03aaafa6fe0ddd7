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
