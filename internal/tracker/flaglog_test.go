package tracker

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

func TestTrim(t *testing.T) {
	smallest := size([]flagEntry{{flags: make([]mailbox.FlagChange, 1)}})
	for _, c := range []struct {
		entries, keywordBytes int
		told, wantFrom        mailbox.ModSeq
	}{
		{entries: 3, told: 0, wantFrom: 0},
		{entries: 3, told: 1, wantFrom: 1},
		{entries: 3, told: 3, wantFrom: 3},
		{entries: maxLogEntries - 1, wantFrom: 0},
		{entries: maxLogEntries, wantFrom: maxLogEntries / 2},
		{entries: 1, keywordBytes: maxLogBytes - smallest, wantFrom: 0},
		{entries: 1, keywordBytes: maxLogBytes - smallest + 1, wantFrom: 1},
	} {
		var l flagLog
		flags := []mailbox.FlagChange{{Flags: mailbox.Flags{Keywords: strings.Repeat("k", c.keywordBytes)}}}
		for m := range mailbox.ModSeq(c.entries) {
			l.entries = append(l.entries, flagEntry{modseq: m + 1, flags: flags})
		}
		l.trim([]*View{{flagsTold: c.told + 1}, {flagsTold: c.told}})
		if l.from != c.wantFrom || len(l.entries) != c.entries-int(c.wantFrom) {
			t.Errorf("%+v: got %d entries after %d", c, len(l.entries), l.from)
		}
	}
}

func TestCacheLimitsSetsOfFlags(t *testing.T) {
	for sets, want := range map[int]int{maxDistinct - 1: maxDistinct - 1, maxDistinct: 0} {
		c := newFlagCache()
		c.sets = make([]mailbox.Flags, sets)
		c.limitSets()
		if len(c.sets) != want {
			t.Errorf("of %d sets, %d are left", sets, len(c.sets))
		}
	}
}

// TestLogSavesReads checks when flags come from the log, and when from the store.
func TestLogSavesReads(t *testing.T) {
	readsAfterStore := func(messages, want int, privateSeen bool) func(*scene) {
		return func(s *scene) {
			s.send(s.store.add(maxLogged, 0))
			s.catchUp()
			s.t.privateSeen = privateSeen
			s.flag("$Work", s.store.uids()...)
			rows, err := s.flags(s.store.uids()[:messages]...)
			s.must(err)
			s.want("rows", len(rows), messages)
			s.wantReads("Page", want)
		}
	}
	inScenes(t, map[string]func(*scene){
		"few messages":       readsAfterStore(maxLogged, 0, false),
		"many messages":      readsAfterStore(maxLogged+1, 1, false),
		`with private \Seen`: readsAfterStore(1, 1, true),
		"Flush": func(s *scene) {
			s.flag("$Work", 1, 2)
			s.flag("$Home", 2, 3)
			s.catchUp()
			s.wantReads("Page", 0)
			s.wantReads("ChangesSince", 0)
		},
		"ChangedSince": func(s *scene) {
			before := s.v.Now()
			s.flag("$Work", 1)
			changedSince := func(m Moment) string {
				uids, _, err := s.v.ChangedSince(s.Context(), m)
				s.must(err)
				return uids.String()
			}
			s.want("from the log", changedSince(before), "1")
			s.want("of another Line", changedSince(Moment{}), "1:3")
			s.wantReads("ChangesSince", 0)
			s.t.log.reset(s.t.modseq)
			s.want("from the store", changedSince(before), "1")
			s.store.editChange = func(c *mailbox.Change) { c.Truncated = true }
			s.want("truncated", changedSince(before), "1:3")
		},
		"a log that lacks one Change": func(s *scene) {
			s.flag(`\Flagged`, 1)
			s.t.log.reset(s.t.modseq)
			s.catchUp()
		},
		"no Views": func(s *scene) {
			s.v.Close()
			s.flag("$Work", 1)
			s.want("entries", len(s.t.log.entries), 0)
		},
	})
}
