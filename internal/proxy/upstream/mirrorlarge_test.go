package upstream

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// newLargeServer returns a server with read messages from UID 10 on. A test may expunge some of them
// before the mailbox stops being large.
func newLargeServer(caps string) *oldServer {
	s := newOldServer()
	s.caps = caps
	s.f.Next = 10
	for range mirror.LargeMailbox + 100 {
		s.deliver(s.f.Next)
		s.f.Flags[s.f.Next-1] = mailbox.Flags{System: mailbox.Seen}
	}
	return s
}

// visit lists the mailbox like the watcher of a new session, and checks the result.
func (s *oldServer) visit(t *testing.T) {
	t.Helper()
	s.heard, s.listed = nil, nil
	c, f := s.connect(t)
	defer c.Close()
	if _, err := f.begin(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	if !maps.Equal(mirrored(f.m), flagsByUID(s.f.Flags)) {
		t.Fatalf("the mirror differs from the server after %q", s.heard)
	}
}

func (s *oldServer) expunge(uid imap.UID) {
	s.f.UIDs = slices.DeleteFunc(s.f.UIDs, func(other imap.UID) bool { return other == uid })
	delete(s.f.Flags, uid)
}

func (s *oldServer) setFlags(uid imap.UID, flags mailbox.Flags) {
	s.f.Flags[uid] = flags
	s.f.Number(uid)
}

// A later session fetches only the messages that have changed, and searches for all UIDs only after an
// expunge.
func TestLargeMailboxIsListedOnce(t *testing.T) {
	const newUID = 5000
	for _, caps := range []string{"", " CONDSTORE"} {
		for _, test := range []struct {
			name        string
			change      func(s *oldServer)
			fetched     []imap.UID
			searchesAll bool
		}{
			{name: "nothing", change: func(*oldServer) {}},
			{name: "delivery", change: func(s *oldServer) { s.deliver(newUID) }, fetched: []imap.UID{newUID}},
			{name: "unread", change: func(s *oldServer) { s.setFlags(20, mailbox.Flags{}) }, fetched: []imap.UID{20}},
			{name: "keyword", change: func(s *oldServer) { s.setFlags(30, mailbox.NewFlags(imap.FlagSeen, "B")) }, fetched: []imap.UID{30}},
			{name: "expunge", change: func(s *oldServer) { s.expunge(20) }, searchesAll: true},
		} {
			t.Run(test.name+caps, func(t *testing.T) {
				s := newLargeServer(caps)
				s.visit(t)
				test.change(s)
				s.visit(t)
				searchesAll := slices.Contains(s.heard, "UID SEARCH ALL")
				if !slices.Equal(s.listed, test.fetched) || searchesAll != test.searchesAll {
					t.Errorf("%q fetched %d messages", s.heard, len(s.listed))
				}
			})
		}
	}
}

func TestLargeMailboxIsListedAgain(t *testing.T) {
	for name, change := range map[string]func(s *oldServer){
		"an older message replaces an expunged one": func(s *oldServer) {
			s.expunge(20)
			s.f.UIDs = slices.Insert(s.f.UIDs, 0, 9)
			s.f.Flags[9] = mailbox.Flags{}
		},
		"a new message replaces an expunged one, and UIDNEXT stays": func(s *oldServer) {
			next := s.f.Next
			s.expunge(20)
			s.deliver(next)
			s.f.Next = next
		},
		"a search is refused": func(s *oldServer) {
			s.setFlags(30, mailbox.NewFlags(imap.FlagSeen, "B"))
			s.refuses = "UID SEARCH KEYWORD B"
		},
		"a keyword is not announced": func(s *oldServer) {
			s.setFlags(30, mailbox.NewFlags(imap.FlagSeen, "unannounced"))
			synctest.Sleep(mirror.MaxBaselineAge + time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testwait.LimitBubble(t)
				s := newLargeServer("")
				s.visit(t)
				s.visit(t)
				change(s)
				s.visit(t)
			})
		})
	}
}

// TestLargeMailboxProperty changes a large mailbox between and during the comparisons of several
// sessions. The server reports no flags. An undisturbed comparison must always find its state.
func TestLargeMailboxProperty(t *testing.T) {
	searched := 0
	rapid.Check(t, func(t *rapid.T) {
		s := newLargeServer(rapid.SampledFrom([]string{"", " CONDSTORE"}).Draw(t, "capabilities"))
		s.t = t
		s.silent = true
		var c *imapclient.Conn
		var f *mirrorSyncer
		compare := func(newSession bool) error {
			if !newSession {
				_, err := f.refresh(t.Context(), c, allChanges, nil)
				return err
			}
			if c != nil {
				c.Close()
			}
			c, f = s.connect(t)
			_, err := f.begin(t.Context(), c)
			return err
		}
		defer func() { c.Close() }()
		for round := range 4 {
			for range rapid.IntRange(0, 4).Draw(t, "steps") {
				s.f.Step(t)
			}
			s.calm = round == 0 || rapid.Bool().Draw(t, "calm")
			s.disturbed = 90 // of 100
			err := compare(round == 0 || f.at().modseq == 0 || rapid.Bool().Draw(t, "new session"))
			if s.calm && (err != nil || !maps.Equal(mirrored(f.m), flagsByUID(s.f.Flags))) {
				t.Fatalf("%v; the mirror differs from the server after %q", err, s.heard)
			}
		}
		if slices.ContainsFunc(s.heard, func(command string) bool { return strings.Contains(command, "NOT SEEN") }) {
			searched++
		}
	})
	if searched == 0 {
		t.Error("no comparison has searched for flags")
	}
}

// TestOlderMessageComesIntoView: Yahoo shows only the newest messages, so an older one appears after
// an expunge. The clients keep their numbers.
func TestOlderMessageComesIntoView(t *testing.T) {
	s := newLargeServer("")
	c, f := s.connect(t)
	defer c.Close()
	if _, err := f.begin(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	before := f.m.Snapshot().Counts
	s.expunge(20)
	s.f.UIDs = slices.Insert(s.f.UIDs, 0, 9)
	s.f.Flags[9] = mailbox.Flags{}

	change, err := f.refresh(t.Context(), c, allChanges, nil)
	if err != nil || change == nil || change.Expunged.String() != "20" || len(change.Added)+len(change.Flags) > 0 {
		t.Fatalf("%+v, %v", change, err)
	}
	after := f.m.Snapshot()
	if after.UIDs.Contains(9) || after.Counts.Messages != before.Messages-1 || after.Counts.Unseen != 0 {
		t.Errorf("clients see %v with %+v", after.UIDs, after.Counts)
	}
}

// TestExpungeCostsOneSearch: Gmail has CONDSTORE without QRESYNC, and limits downloads.
func TestExpungeCostsOneSearch(t *testing.T) {
	s := newLargeServer(" CONDSTORE")
	c, f := s.connect(t)
	defer c.Close()
	if _, err := f.begin(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	s.listed = nil
	s.expunge(20)
	change, err := f.refresh(t.Context(), c, allChanges, nil)
	if err != nil || change == nil || change.Expunged.String() != "20" || len(s.listed) > 0 {
		t.Errorf("%+v, %v after fetching %d messages", change, err, len(s.listed))
	}
}

// TestListingOfOtherCredential: a new token begins with the listing of the last one. But it may
// belong to another person, whose mod-sequences say nothing about that listing.
func TestListingOfOtherCredential(t *testing.T) {
	s := newLargeServer(" CONDSTORE")
	s.visit(t)
	_, f := s.connect(t)
	known := s.cache.baseline(f.box.cacheKey())
	known.Credential++
	s.f.Flags[30] = mailbox.Flags{System: mailbox.Flagged} // under the same mod-sequence
	s.visit(t)
	if !slices.Equal(s.listed, []imap.UID{30}) {
		t.Errorf("%q fetched %d messages", s.heard, len(s.listed))
	}
}
