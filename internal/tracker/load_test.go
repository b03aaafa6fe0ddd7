package tracker

import (
	"fmt"
	"math"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func TestToLoad(t *testing.T) {
	const top = math.MaxUint32
	var tr tracker
	tr.index.AddRange(1, 3000)
	tr.index.AddRange(top-3, top)
	scattered := func(first, last imap.UID) imap.UIDSet {
		return imap.UIDSetNum(append(uidsFrom(first, last), 2500, 2900)...)
	}
	for _, c := range []struct {
		uids imap.UIDSet
		want string
	}{
		{imap.UIDSet{{Start: 1, Stop: 511}}, "1:511"},
		{scattered(1, loadRows-2), "1:1023,2432:2559"},
		{scattered(1, loadRows-1), "1:1023,2432:2559,2816:2943"},
		{scattered(512, 1500), "512:1535"},
		{imap.UIDSetNum(top-3, top-1), "4294967168:4294967295"},
		{imap.UIDSetNum(3000, top), "2944:4294967295"},
		{imap.UIDSetNum(2900, top), "2816:2943,4294967168:4294967295"},
	} {
		if got, _ := tr.toLoad(c.uids, 1); got.String() != c.want {
			t.Errorf("for %v: got %v, want %s", c.uids, got, c.want)
		}
	}
}

func TestHasAllLive(t *testing.T) {
	var tr tracker
	tr.index.AddRange(2, 3)
	for members := range 1 << 4 {
		var rows []mailstore.Row
		for uid := imap.UID(1); uid <= 4; uid++ {
			if members&(1<<(uid-1)) != 0 {
				rows = append(rows, mailstore.Row{UID: uid})
			}
		}
		if got := tr.hasAllLive(rows, 1, 4); got != (members&0b0110 == 0b0110) {
			t.Errorf("with the rows %04b: got %v", members, got)
		}
	}
}

func TestLoadingFlags(t *testing.T) {
	neverQuiet := func(gap imap.UID) func(*scene) {
		return func(s *scene) {
			uid := s.send(s.store.add(1, gap)).Added[0].Start
			s.catchUp()
			s.store.hook(nil, func(string) { s.flag("$Work", 1) })
			rows, err := s.flags(uid)
			s.must(err)
			s.want("rows", len(rows), 1)
			s.wantReads("Page", loadTries)
		}
	}
	inScenes(t, map[string]func(*scene){
		"a mailbox that keeps changing": neverQuiet(0),
		"the same in the last block":    neverQuiet(math.MaxUint32 - 10),
		"only live and told messages get numbers": func(s *scene) {
			s.send(s.store.expunge(2))
			s.send(s.store.add(2, 0))
			got := ""
			for _, r := range s.v.number([]FlagRow{{UID: 1}, {UID: 2}, {UID: 3}, {UID: 4}, {UID: 5}}, 0) {
				got += fmt.Sprintf("%d=%d ", r.Number, r.UID)
			}
			s.want("numbers and UIDs", got, "1=1 3=3 ")
		},
		"untold messages are not read": func(s *scene) {
			s.send(s.store.add(1, 0))
			rows, err := s.flags(4)
			s.must(err)
			s.want("rows", len(rows), 0)
			s.wantReads("Page", 0)
		},
		"the cache counts towards the budget": func(s *scene) {
			s.send(s.store.add(1, 1000))
			s.catchUp()
			_, err := s.flags(1)
			s.must(err)
			s.want("bytes", s.set.Stats().Bytes, s.t.cache.bytes())
		},
		"a page is newer than the tracker can get": func(s *scene) {
			s.store.add(1, 0)
			s.once("after", "Page", func() { s.store.fail(errDown) })
			_, err := s.flags(1)
			s.want("error", err, error(errDown))
			s.wantReads("Page", 1)
		},
		"flags that are newer than their page are not cached": func(s *scene) {
			s.store.newerPages = true
			rows, err := s.flags(1)
			s.must(err)
			s.want("rows", len(rows), 1)
			s.wantReads("Page", 1)
			s.want("cached", len(s.v.CachedFlags(imap.UIDSetNum(1))), 0)
		},
		"a part of a block is not cached": func(s *scene) {
			s.want("cached", s.t.cachePage(&mailstore.Page{ModSeq: s.t.modseq, More: true}), false)
		},
		"a deleted mailbox": func(s *scene) {
			s.delete()
			_, err := s.flags(1)
			s.want("error", mailbox.KindOf(err), mailbox.NonExistent)
			s.wantReads("Page", 0)
			s.want("cached", s.t.cachePage(&mailstore.Page{ModSeq: s.t.modseq}), false)
		},
	})
}

// TestUnseenAfterFlags changes each message while the second is the first unseen one, or a lower bound.
func TestUnseenAfterFlags(t *testing.T) {
	var tr tracker
	tr.index.AddRange(1, 3)
	exact, bound := unseen{uid: 2}, unseen{uid: 2, lowerBound: true}
	for _, c := range []struct {
		before unseen
		uid    imap.UID
		flag   imap.Flag
		user   mailbox.AccountID
		want   unseen
	}{
		{exact, 2, imap.FlagSeen, mailbox.AccountID{}, bound},
		{exact, 3, imap.FlagSeen, mailbox.AccountID{}, exact},
		{exact, 2, imap.FlagSeen, ada, exact},
		{exact, 1, imap.FlagDraft, ada, exact},
		{bound, 1, imap.FlagDraft, mailbox.AccountID{}, unseen{uid: 1}},
		{bound, 2, imap.FlagDraft, mailbox.AccountID{}, exact},
		{bound, 3, imap.FlagDraft, mailbox.AccountID{}, bound},
	} {
		got := c.before
		got.flagged([]mailbox.FlagChange{{UIDs: imap.UIDSetNum(c.uid), Flags: mailbox.NewFlags(c.flag), User: c.user}}, &tr.index)
		if got != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

func TestSearchForUnseenIsOvertaken(t *testing.T) {
	// The change takes effect after the rows were read from the store.
	overtakenBy := func(change func(t *tracker)) func(*scene) {
		return func(s *scene) {
			s.flag(imap.FlagSeen, 1)
			var want unseen
			s.once("after", "Page", func() {
				change(s.t)
				want = s.t.unseen
			})
			s.t.findUnseen(s.Context())
			s.want("the first unseen message", s.t.unseen, want)
		}
	}
	inScenes(t, map[string]func(*scene){
		"an exact result": overtakenBy(func(t *tracker) { t.unseen.lowerBound = false }),
		"a higher bound":  overtakenBy(func(t *tracker) { t.unseen.uid = 3 }),
		"a Change": func(s *scene) {
			s.flag(imap.FlagSeen, 1)
			s.once("after", "Page", func() { s.flag(imap.FlagSeen, 3) })
			s.t.findUnseen(s.Context())
			s.want("the first unseen message", s.v.Select().FirstUnseen, uint32(0))
		},
	})
}
