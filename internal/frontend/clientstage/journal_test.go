package clientstage

import (
	"testing"
	"time"
)

func TestJournal(t *testing.T) {
	onSite(t, "it has only successful changes and notifications", 1, func(s *site) {
		s.Journal()
		s.logIn(0, 0, "right", OK)
		s.use(Command, "FETCH", 0, 1, OK)
		s.use(Command, "STORE", 0, 1, Refused)
		s.use(Command, "APPEND", 0, 1, OK)
		s.use(Delivery, "", 0, 1, OK)
		s.use(Notification, "", 0, 1, OK)
		got := s.Journal().Entries
		if len(got) != 3 || got[0].Operation != "APPEND" || got[1].Stage != Delivery || got[2].Stage != Notification {
			s.Errorf("got %+v, want APPEND, a delivery and a notification", got)
		}
	})
	onSite(t, "nothing is kept while nobody reads it", 1, func(s *site) {
		s.use(Delivery, "", 0, 1, OK)
		if got := s.Journal().Entries; len(got) != 0 {
			s.Errorf("before the first read: got %+v, want none", got)
		}
		s.wait(journalLease)
		s.use(Delivery, "", 0, 1, OK)
		if s.journal != nil {
			s.Errorf("after the lease: got %+v, want no journal", s.journal)
		}
	})
	onSite(t, "a full journal says since when it is complete", 1, func(s *site) {
		begun := s.Journal().Since
		s.use(Delivery, "", 0, journalSize+5, OK) // one each millisecond
		j := s.Journal()
		if want := begun.Add(5 * time.Millisecond); len(j.Entries) != journalSize || !j.Since.Equal(want) {
			s.Errorf("got %d entries since %v, want %d since %v", len(j.Entries), j.Since, journalSize, want)
		}
	})
}
