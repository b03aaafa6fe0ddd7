package cleanup

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/mailbox"
)

func TestClaim(t *testing.T) {
	onSites(t, map[string]func(*site){
		"the owner": func(s *site) {
			s.want("claimed", s.claim(owner), true)
			s.want("saves", s.records.saves, 0)
			s.want("log", s.log.String(), "")
			s.want("Delay", s.Delay(), "")
			s.wantProblems()
		},
		"a damaged record": func(s *site) {
			s.records.loadErr = ErrDamaged
			s.want("claimed", s.claim(owner), false)
			s.wantProblems("damaged")
		},
		"another store on a server": func(s *site) {
			for range 2 {
				s.want("claimed", s.claim(foreign), false)
			}
			s.want("WrongDatabase", s.WrongDatabase(), false)
			s.want("mail is deferred", strings.Contains(s.Problems()[0].Text, "deferred"), false)
			s.want("Delay", strings.Contains(s.Delay(), "imapd status"), true)
			s.wantLogged("not deleted", 1)
		},
		"another embedded store": func(s *site) {
			s.want("claimed", s.claim(History{Store: "b"}), false)
			s.want("WrongDatabase", s.WrongDatabase(), true)
			s.wantProblems("deferred")
		},
		"the embedded owner": func(s *site) {
			s.records.record = nil
			s.want("claimed", s.claim(History{Store: "b"}), true)
			s.want("WrongDatabase", s.WrongDatabase(), false)
		},
		"outdated blobs": func(s *site) {
			s.NoteOutdated(s.records.record)
			s.want("claimed", s.claim(owner), false)
			s.records.record.Renewed = time.Now().Add(time.Second)
			s.want("claimed with the current blobs", s.claim(owner), true)
			s.want("Outdated", s.Outdated(), false)
		},
		"a restart under the same node": func(s *site) {
			s.claim(owner)
			s.want("claimed", s.claim(restarted), false)
			s.want("Delay", strings.Contains(s.Delay(), "stay until"), true)
			s.want("passing while blobs wait", s.Problems()[0].Passing, true)
		},
		"a restore": func(s *site) {
			s.want("claimed", s.claim(restored), false)
			s.want("passing", s.Problems()[0].Passing, true)
			s.Delay()
			s.want("passing while blobs wait", s.Problems()[0].Passing, false)
		},
		"the node has followed another server": func(s *site) {
			s.claim(owner)
			s.records.record.Server = "z"
			s.pass(ServerWait)
			s.want("claimed", s.claim(restarted), true)
			s.wantProblems("may be a clone")
		},
		"the node has followed another Line": func(s *site) {
			s.claim(owner)
			s.records.record.Line = 2
			s.pass(ServerWait)
			s.want("claimed", s.claim(History{"a", 2, 5, "y"}), true)
			s.wantProblems("may be a clone")
		},
	})
}

func TestConfirm(t *testing.T) {
	// The owner renews its record while this database waits.
	afterRenewal := func(h History, server string, silence time.Duration, refused bool) func(*site) {
		return func(s *site) {
			s.claim(restored)
			s.pass(time.Minute)
			s.records.record.Renewed = time.Now()
			s.records.record.Server = server
			s.pass(silence)
			s.want("refused", mailbox.KindOf(s.Confirm(s.Context(), h)) == mailbox.InUse, refused)
		}
	}
	keepsQuarantine := func(h History, want int) func(*site) {
		return func(s *site) {
			s.records.record.Quarantine = map[string]time.Time{"1": {}}
			s.want("error", s.Confirm(s.Context(), h), nil)
			s.want("blobs in quarantine", len(s.records.record.Quarantine), want)
		}
	}
	onSites(t, map[string]func(*site){
		"a clone":                 afterRenewal(restarted, "x", 0, true),
		"a restored copy":         afterRenewal(restored, "x", 0, true),
		"the owner":               afterRenewal(owner, "x", 0, false),
		"after an upgrade":        afterRenewal(restarted, "", 0, false),
		"the owner has gone":      afterRenewal(restarted, "x", 3*RenewEvery, false),
		"a copy keeps quarantine": keepsQuarantine(restored, 1),
		"another store does not":  keepsQuarantine(foreign, 0),
		"doubts about orphans stay": func(s *site) {
			survey := orphans(1)
			survey.Foreign = func(blob.ID) bool { return true }
			_, _, err := s.Quarantine(s.Context(), owner, survey)
			s.want("error of Quarantine", err, nil)
			s.want("error", s.Confirm(s.Context(), owner), nil)
			s.wantProblems("another copy")
		},
		"the owner is silent": func(s *site) {
			s.claim(restarted)
			s.wantProblems("The cleanup has stopped")
			s.wantProblems("keep their space for 30 days")
			s.want("error", s.Confirm(s.Context(), restarted), nil)
			s.wantProblems()
		},
		"a damaged record": func(s *site) {
			s.records.loadErr = ErrDamaged
			s.want("error", s.Confirm(s.Context(), owner), nil)
			s.want("claimed", s.claim(owner), true)
		},
		"an unreadable record": func(s *site) {
			s.records.loadErr = errBroken
			s.want("error", s.Confirm(s.Context(), owner), errBroken)
		},
		"a full disk": func(s *site) {
			s.records.saveErr = errBroken
			s.want("error", s.Confirm(s.Context(), foreign), nil)
			s.want("claimed", s.claim(foreign), true)
		},
	})
}

func TestDelete(t *testing.T) {
	deletes := func(h History, probation, age time.Duration, want bool) func(*site) {
		return func(s *site) {
			s.records.record.Probation = time.Now().Add(probation)
			deleted, err := s.Delete(s.Context(), h, make([]blob.ID, 1), time.Now().Add(-age))
			s.want("error", err, nil)
			s.want("result", deleted, want)
			s.want("deleted", s.blobs.deleted == 1, want)
		}
	}
	fails := func(cause, want error) func(*site) {
		return func(s *site) {
			s.blobs.deleteErr = cause
			_, err := s.Delete(s.Context(), owner, make([]blob.ID, 1), time.Now())
			s.want("error", err, want)
		}
	}
	onSites(t, map[string]func(*site){
		"the owner":            deletes(owner, 0, 0, true),
		"another database":     deletes(foreign, 0, QuarantineTime, false),
		"on probation":         deletes(owner, 1, QuarantineTime-1, false),
		"after the quarantine": deletes(owner, 1, QuarantineTime, true),
		"a missing blob":       fails(&mailbox.Error{Kind: mailbox.NonExistent}, nil),
		"a failure":            fails(errBroken, errBroken),
	})
}

func TestSurvey(t *testing.T) {
	marker := Marker(blob.ID{0})
	all := func(blob.Info) bool { return true }
	finds := func(markers int, blobs memoryBlobs) func(*site) {
		return func(s *site) {
			*s.blobs = blobs
			lookups := 0
			survey, err := s.Survey(s.Context(), all, func(ids []blob.ID) ([]blob.ID, error) {
				lookups++
				return ids, nil
			})
			s.want("error", err, nil)
			s.want("markers", len(survey.Markers), markers)
			s.want("orphans", len(survey.Orphans), 1-markers)
			s.want("lookups", lookups, 1-markers)
		}
	}
	lookalike := []string{strings.ToUpper(marker)}
	onSites(t, map[string]func(*site){
		"a marker":                 finds(1, memoryBlobs{contents: []string{marker}}),
		"a blob of its size":       finds(0, memoryBlobs{contents: lookalike}),
		"that cannot be opened":    finds(1, memoryBlobs{contents: lookalike, openErr: errBroken}),
		"that cannot be read":      finds(1, memoryBlobs{contents: lookalike, readErr: errBroken}),
		"another size is not read": finds(0, memoryBlobs{contents: []string{"mail"}, openErr: errBroken}),
	})
}

// orphans returns a Survey with n orphans among many blobs.
func orphans(n int) Survey {
	s := Survey{Blobs: 1e6}
	for i := range n {
		s.Orphans = append(s.Orphans, blob.Info{ID: blob.ID{byte(i), byte(i >> 8)}})
	}
	return s
}

func TestQuarantine(t *testing.T) {
	// run returns the number of blobs in quarantine afterwards.
	run := func(s *site, survey Survey, confirmed bool) int {
		survey.Confirmed = confirmed
		_, _, err := s.Quarantine(s.Context(), owner, survey)
		s.want("error", err, nil)
		return len(s.records.record.Quarantine)
	}
	onSites(t, map[string]func(*site){
		"an orphan comes and goes": func(s *site) {
			s.want("before", run(s, orphans(0), false), 0)
			s.want("saves", s.records.saves, 0)
			s.want("found", run(s, orphans(1), false), 1)
			s.want("mended", Finding(blob.Info{}, s.records.record).Repaired, true)
			s.want("gone", run(s, orphans(0), false), 0)
		},
		"another database": func(s *site) {
			survey := orphans(1)
			survey.Confirmed = true
			r, over, err := s.Quarantine(s.Context(), foreign, survey)
			s.want("a result", r != nil || over != nil || err != nil, false)
		},
		"the limit": func(s *site) {
			s.want("in quarantine", run(s, orphans(maxQuarantine+1), true), maxQuarantine)
		},
		"known orphans are plausible": func(s *site) {
			run(s, orphans(manyOrphans), false)
			s.want("in quarantine", run(s, orphans(manyOrphans+1), false), manyOrphans+1)
		},
		"an orphan of another copy": func(s *site) {
			survey := orphans(1)
			survey.Foreign = func(blob.ID) bool { return true }
			s.want("in quarantine", run(s, survey, false), 0)
			s.wantProblems("another copy")
			s.claim(foreign)
			s.wantProblems("another mail store")
			run(s, orphans(0), false)
			s.wantProblems()
			survey.Foreign = func(blob.ID) bool { return false }
			s.want("an own orphan", run(s, survey, false), 1)
		},
		"a marker stops only an embedded store": func(s *site) {
			survey := Survey{Markers: make([]blob.ID, 1)}
			run(s, survey, true)
			s.wantProblems()
			s.records.record = nil
			survey.Confirmed = true
			_, _, err := s.Quarantine(s.Context(), History{Store: "a"}, survey)
			s.want("error", err, nil)
			s.wantProblems("PostgreSQL")
		},
	})
}

func TestCheckClock(t *testing.T) {
	check := func(s *site, entry *memoryEntry) {
		s.want("error", s.CheckClock(s.Context(), entry, mailbox.AccountID{}), nil)
	}
	onSites(t, map[string]func(*site){
		"an idle store seldom writes": func(s *site) {
			entry := new(memoryEntry)
			for range 3 {
				check(s, entry)
				s.pass(saveEvery / 2)
			}
			s.want("writes", entry.writes, 2)
			s.want("log", s.log.String(), "")
		},
		"a jump is logged once": func(s *site) {
			entry := new(memoryEntry)
			check(s, entry)
			s.pass(2 * maxGap)
			check(s, entry)
			check(s, entry)
			s.wantLogged("has jumped", 1)
			s.wantProblems("has jumped")
		},
		"a failed write is logged, except at the end": func(s *site) {
			entry := &memoryEntry{err: errBroken}
			check(s, entry)
			ended, cancel := context.WithCancel(s.Context())
			cancel()
			s.want("error", s.CheckClock(ended, entry, mailbox.AccountID{}), nil)
			s.wantLogged("cannot record", 1)
		},
	})
}
