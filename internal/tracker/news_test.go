package tracker

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// TestOwnChanges makes one Change, by the session itself or by another one.
func TestOwnChanges(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*fakeStore) *mailbox.Change
		expunges bool
	}{
		"a new message": {func(s *fakeStore) *mailbox.Change { return s.add(1, 0) }, false},
		"an expunge":    {func(s *fakeStore) *mailbox.Change { return s.expunge(3) }, true},
	} {
		for _, author := range []string{"this session", "another", "several"} {
			t.Run(name+" by "+author, func(t *testing.T) {
				inScene(t, func(s *scene) {
					change := c.change(s.store)
					change.Merged = author == "several"
					s.send(change)
					if author != "another" {
						s.must(s.v.ReachChange(s.Context(), change))
					}
					s.want("HasNews", s.v.HasNews(), true)
					s.want("ExpungedHere", s.v.ExpungedHere(), c.expunges && author == "this session")
					s.want("ByOthers", s.flush().ByOthers, author != "this session")
					s.want("memory afterwards", s.v.transient, (*transient)(nil))
				})
			})
		}
	}
}

// TestFlushExpunges: nothing of an earlier Update is reported again.
func TestFlushExpunges(t *testing.T) {
	inScene(t, func(s *scene) {
		s.send(s.store.expunge(1, 3))
		u := Update{Expunged: []uint32{9}, ExistsChanged: true}
		s.v.FlushExpunges(imap.UIDSetNum(3), &u)
		s.want("expunged", fmt.Sprint(u.Expunged), "[3]")
		s.want("EXISTS", u.ExistsChanged, false)
		s.want("the other expunge", fmt.Sprint(s.flush().Expunged), "[1]")
	})
}

func TestNews(t *testing.T) {
	inScenes(t, map[string]func(*scene){
		"a suppressed Change after another": func(s *scene) {
			s.flag("$Work", 1)
			s.v.Suppress(s.flag("$Work", 2).ModSeq)
			s.want("ExpungedHere", s.v.ExpungedHere(), false)
			s.want("flags", len(s.flush().Flags), 1)
		},
		"a keyword of a suppressed Change": func(s *scene) {
			s.v.Suppress(s.flag("$Work", 1).ModSeq)
			s.want("ExpungedHere", s.v.ExpungedHere(), false)
			s.want("HasNews", s.v.HasNews(), true)
			s.want("keywords", len(s.v.NewKeywords()), 1)
			s.want("keywords again", len(s.v.NewKeywords()), 0)
			s.want("memory afterwards", s.v.HasNews() || s.v.transient != nil, false)
		},
		"a Change that is suppressed before it arrives": func(s *scene) {
			s.v.Suppress(s.flag(imap.FlagSeen, 1).ModSeq + 1)
			s.want("rows of the earlier Change", len(s.flush().Flags), 1)
			s.v.TellAgain(0)
			s.flag(imap.FlagSeen, 2)
			s.want("HasNews", s.v.HasNews(), false)
		},
		"a merged Change is suppressed only as a whole": func(s *scene) {
			for _, earlierToo := range []bool{false, true} {
				first := s.store.flag([]imap.UID{1}, imap.Flag(fmt.Sprint("$First", earlierToo)))
				own := *s.store.flag([]imap.UID{2}, imap.Flag(fmt.Sprint("$Second", earlierToo)))
				merged := own
				merged.Prev = first.Prev
				merged.Flags = slices.Concat(first.Flags, own.Flags)
				merged.Merged = true
				s.send(&merged)
				if !earlierToo {
					own = merged
				}
				s.v.SuppressChange(&own)
				s.want("flags are told", len(s.flush().Flags) > 0, earlierToo)
			}
		},
		"suppressed Changes are limited": func(s *scene) {
			for m := range mailbox.ModSeq(maxSuppressed + 2) {
				s.v.Suppress(s.t.modseq + m)
			}
			s.want("remembered", len(s.v.transient.suppressed), maxSuppressed)
			s.want("the first", s.v.transient.suppressed[0].last, s.t.modseq+1)
		},
		"an own message is no expunge, even after flags were told": func(s *scene) {
			s.flag(imap.FlagSeen, 1)
			s.must(s.v.ReachChange(s.Context(), s.send(s.store.add(1, 0))))
			u := s.flush()
			s.want("rows", len(u.Flags), 1)
			s.want("ByOthers", u.ByOthers, false)
		},
		"own flags take no memory": func(s *scene) {
			s.must(s.v.ReachChange(s.Context(), s.flag(imap.FlagSeen, 1)))
			s.want("memory", s.v.transient, (*transient)(nil))
		},
		"changes of an untold message withhold no ModSeq": func(s *scene) {
			s.send(s.store.add(1, 0))
			s.want("untold", s.v.Untold().String(), "4")
			s.flag(imap.FlagSeen, 4)
			s.send(s.store.expunge(4))
			s.want("untold after the expunge", s.v.Untold().String(), "")
			s.want("Tellable", s.v.Tellable(), s.v.ModSeq())
		},
		"nothing is untold after the highest possible UID": func(s *scene) {
			s.t.index.Add(math.MaxUint32)
			s.v.Select()
			s.want("untold", s.v.Untold().String(), "")
		},
		"a portion of exactly the limit": func(s *scene) {
			portion, rest, _ := s.t.split(imap.UIDSetNum(1, 2, 3), 3)
			s.want("portion and rest", portion.String()+"|"+rest.String(), "1:3|")
		},
		"a repeated Change": func(s *scene) {
			c := s.store.add(1, 0)
			s.bus.Publish([]mailbox.Event{mailbox.ChangeEvent(c), mailbox.ChangeEvent(c)})
			s.send(c)
			s.want("notifications", s.c.n.Load(), int64(1))
		},
		"a repeated end": func(s *scene) {
			deleted := mailbox.Event{Kind: mailbox.EventDeleted, Mailbox: s.store.box}
			s.bus.Publish([]mailbox.Event{deleted, deleted, {Kind: mailbox.EventUIDValidityChanged, Mailbox: s.store.box}})
			s.delete()
			s.want("notifications", s.c.n.Load(), int64(1))
		},
		"HasDeleted": func(s *scene) {
			s.want("without the flag", s.v.HasDeleted(), false)
			s.t.counts.Deleted = 1
			s.want("with one message", s.v.HasDeleted(), true)
			s.t.counts.Deleted = 0
			s.delete()
			s.want("without counts", s.v.HasDeleted(), true)
		},
	})
}

func TestSync(t *testing.T) {
	after := func(change func(*fakeStore)) func(*scene) {
		return func(s *scene) {
			s.store.expunge(1)
			change(s.store)
			s.must(s.v.Sync(s.Context()))
			s.catchUp()
		}
	}
	inScenes(t, map[string]func(*scene){
		"a lost event":  after(func(*fakeStore) {}),
		"a trimmed log": after((*fakeStore).trim),
		"a new Line": after(func(s *fakeStore) {
			s.line++
			s.modseq--
		}),
	})
}

// TestRecentAtEachUID has the messages 1 and 3 of the UIDs up to 4, and tries each first recent UID.
func TestRecentAtEachUID(t *testing.T) {
	for from, want := range []string{"", "1:4", "2:4", "3:4", "", ""} {
		for _, claimed := range []bool{false, true} {
			inScene(t, func(s *scene) {
				s.send(s.store.add(1, 0))
				s.send(s.store.expunge(2, 4))
				s.catchUp()
				s.t.recentFrom = imap.UID(from)
				s.store.recentFrom = imap.UID(from)
				s.want("Unclaimed", s.v.Unclaimed(), want != "")
				if claimed { // by another node
					s.store.recentFrom = 5
					want = ""
				}
				got, err := s.v.ClaimRecent(s.Context())
				s.must(err)
				s.want("claimed", got.String(), want)
			})
		}
	}
	inScene(t, func(s *scene) {
		s.t.recentFrom = 3
		s.store.recentFrom = 3
		got, err := s.v.ClaimRecent(s.Context())
		s.must(err)
		s.want("only the last message", got.String(), "3")
	})
}

func TestEmptySets(t *testing.T) {
	if upTo(0) != nil || touches(nil, 1) {
		t.Error("an empty set has a member")
	}
}
