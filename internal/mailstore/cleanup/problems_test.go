package cleanup

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"iter"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

// wantAdvice checks the only problem.
func (s *site) wantAdvice(remedy string, passing bool) {
	s.Helper()
	list := s.Problems()
	if len(list) != 1 || list[0].Subject != "blobs" || list[0].Remedy != remedy || list[0].Passing != passing {
		s.Errorf("got %+v, want the remedy %q, and that Passing is %t", list, remedy, passing)
	}
}

// withhold asks in vain for the deletion of a blob.
func (s *site) withhold(h History) {
	s.Helper()
	deleted, err := s.Delete(s.Context(), h, []blob.ID{{1}}, time.Now())
	s.want("error of Delete", err, nil)
	s.want("deleted", deleted, false)
}

// TestWhatTheOperatorSees: each reason for keeping blobs is named, and is urgent only once it keeps some.
func TestWhatTheOperatorSees(t *testing.T) {
	onSites(t, map[string]func(*site){
		"an older copy of the database": func(s *site) {
			s.claim(History{"a", 1, 4, "x"})
			s.wantProblems("an older copy or a clone")
		},
		"a running rival": func(s *site) {
			s.claim(restarted)
			s.pass(time.Second)
			s.records.record.Renewed = time.Now()
			s.claim(restarted)
			s.wantProblems("Another copy of the database is running")
		},
		"a rival of long ago": func(s *site) {
			s.claim(restarted)
			s.claim(owner)
			s.pass(time.Second)
			s.records.record.Renewed = time.Now()
			s.claim(restarted)
			s.wantProblems("has been restarted")
		},
		"a takeover that a probation will follow": func(s *site) {
			s.claim(restarted)
			s.wantAdvice(confirmRemedy, true)
			s.withhold(restarted)
			s.wantAdvice(confirmRemedy, false)
		},
		"a probation": func(s *site) {
			s.pass(LineWait)
			s.claim(restored)
			s.wantAdvice(confirmRemedy, true)
			s.withhold(restored)
			s.wantAdvice(confirmRemedy, false)
		},
		"a stopped survey of an earlier process": func(s *site) {
			s.records.record.Stopped = "Too many."
			s.claim(owner)
			s.wantProblems("Too many.")
		},
		"a directory that was replaced": func(s *site) {
			s.NoteMisplaced()
			s.wantProblems("was replaced")
			s.claim(owner)
			s.wantProblems()
		},
		"a lost marker": func(s *site) {
			s.NoteLostMarker("starling-store")
			s.wantProblems("has lost the store's marker, starling-store")
			s.claim(owner)
			s.wantProblems()
		},
		"an older copy of the directory": func(s *site) {
			s.NoteOutdated(s.records.record)
			s.claim(History{Store: "b"})
			s.want("wrong database", s.WrongDatabase(), false)
			s.wantProblems("lacks the newest ones")
			s.want("error of Confirm", s.Confirm(s.Context(), owner), nil)
			s.want("outdated", s.Outdated(), false)
			s.wantProblems()
		},
	})
}

// TestTakeoverRenewsRecord: otherwise a third copy could take over at once.
func TestTakeoverRenewsRecord(t *testing.T) {
	onSites(t, map[string]func(*site){
		"after a restore": func(s *site) {
			s.pass(LineWait)
			s.want("the successor", s.claim(restored), true)
			s.want("a third copy", s.claim(History{"a", 3, 1, "z"}), false)
		},
	})
}

// manyBlobs lists a number of empty blobs.
type manyBlobs struct {
	blob.Store
	count uint32
}

func (m manyBlobs) List(context.Context) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		for i := range m.count {
			var id blob.ID
			binary.BigEndian.PutUint32(id[:], i)
			if !yield(blob.Info{ID: id}, nil) {
				return
			}
		}
	}
}

func TestCountsOfSurvey(t *testing.T) {
	survey := func(s *site, blobs, markers int) {
		all := func(ids []blob.ID) ([]blob.ID, error) { return ids, nil }
		got, err := s.Survey(s.Context(), func(blob.Info) bool { return true }, all)
		s.want("error", err, nil)
		s.want("blobs", got.Blobs, blobs)
		s.want("orphans", len(got.Orphans), blobs)
		s.want("markers", len(got.Markers), markers)
	}
	onSites(t, map[string]func(*site){
		"more than one page": func(s *site) {
			s.Cleaner.blobs = manyBlobs{count: surveyStep + 1}
			survey(s, surveyStep+1, 0)
		},
		"a marker": func(s *site) {
			s.blobs.contents = []string{Marker(blob.ID{}), "mail"}
			survey(s, 1, 1)
			s.want("open blobs", s.blobs.open, 0)
		},
		"a blob that stays in quarantine": func(s *site) {
			r := new(Record)
			for range 2 {
				s.update(r, []blob.Info{{ID: blob.ID{1}}})
			}
			s.wantLogged("has left the quarantine", 0)
		},
	})
}

func TestClockInTrouble(t *testing.T) {
	check := func(s *site, entries *memoryEntry) {
		s.want("error", s.CheckClock(s.Context(), entries, mailbox.AccountID{}), nil)
	}
	recorded := func(c Clock) *memoryEntry {
		value, _ := json.Marshal(c)
		return &memoryEntry{list: []mailstore.Entry{{Value: value}}}
	}
	onSites(t, map[string]func(*site){
		"a half readable entry is no jump": func(s *site) {
			check(s, &memoryEntry{list: []mailstore.Entry{{Value: []byte(`{"seen":"1990-01-01T00:00:00Z","before":1}`)}}})
			s.wantProblems()
		},
		"a jump that another node has recorded": func(s *site) {
			now := time.Now().UTC()
			check(s, recorded(Clock{Seen: now, Before: now.Add(-10 * maxGap), Noticed: now}))
			s.want("problems", len(s.Problems()), 1)
		},
		"a partial correction does not prolong the wait": func(s *site) {
			now := time.Now().UTC()
			later := now.Add(10 * jumpWait)
			entries := recorded(Clock{Seen: later, Before: now.Add(-10 * maxGap), Noticed: later})
			for range jumpWait/(24*time.Hour) + 1 {
				check(s, entries)
				s.pass(24 * time.Hour)
			}
			s.wantProblems()
		},
	})
}
