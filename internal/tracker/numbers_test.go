package tracker

import (
	"fmt"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

func TestNumbersOfClient(t *testing.T) {
	numbers := func(s *scene) string { return fmt.Sprint(s.v.Numbers(uidsFrom(1, 4), nil)) }
	inScenes(t, map[string]func(*scene){
		"they change only when the client is told": func(s *scene) {
			s.send(s.store.expunge(1))
			s.send(s.store.add(1, 0))
			s.want("before", numbers(s), "[1 2 3 0]")
			s.want("the range of 2:*", s.v.Ranges(imap.SeqSet{{Start: 2}}).String(), "2:3")
			s.want("the range of UID 3:*", s.v.Ranges(imap.UIDSet{{Start: 3}}).String(), "3")
			s.catchUp()
			s.want("after", numbers(s), "[0 1 2 3]")
		},
		"they stay in a deleted mailbox": func(s *scene) {
			s.send(s.store.expunge(1))
			s.delete()
			var u Update
			s.v.FlushNumbers(true, &u)
			s.want("error of FlushNumbers", mailbox.KindOf(u.Gone), mailbox.NonExistent)
			s.want("error of Flush", mailbox.KindOf(s.flush().Gone), mailbox.NonExistent)
			s.want("numbers", numbers(s), "[1 2 3 0]")
		},
		"a further SELECT leaves nothing to tell": func(s *scene) {
			s.send(s.store.expunge(1))
			s.flag("$Work", 2)
			s.want("messages", s.v.Select().Messages, uint32(2))
			s.want("news", s.v.HasNews(), false)
		},
		"each SELECT searches further for the first unseen message": func(s *scene) {
			s.send(s.store.add(maxSearch, 0))
			s.flag(imap.FlagSeen, uidsFrom(1, maxSearch+2)...)
			for _, want := range []uint32{0, maxSearch + 3} {
				v, err := s.set.Open(s.Context(), s.store.box, discard{})
				s.must(err)
				s.want("first unseen", v.Select().FirstUnseen, want)
				v.Close()
			}
		},
	})
}

func TestFlagsFromChanges(t *testing.T) {
	inScenes(t, map[string]func(*scene){
		"a new message without flags has a row": func(s *scene) {
			c := s.store.add(1, 0)
			c.Flags = nil
			s.send(c)
			s.flush()
			rows, err := s.flags(4)
			s.must(err)
			s.want("rows", fmt.Sprint(rows), fmt.Sprint([]FlagRow{{Number: 4, UID: 4, ModSeq: c.ModSeq}}))
		},
		"a silent STORE stays silent if its ModSeq jumps": func(s *scene) {
			c := s.store.flag([]imap.UID{1}, imap.FlagSeen)
			c.ModSeq += 10
			s.v.Suppress(c.ModSeq)
			s.send(c)
			s.want("flags", len(s.flush().Flags), 0)
		},
		"a STORE of many messages is told without a read": func(s *scene) {
			s.send(s.store.add(maxLogged, 0))
			s.flush()
			s.t.dropCache()
			s.flag(imap.FlagSeen, s.store.uids()...)
			var u Update
			s.must(s.v.Flush(s.Context(), true, 2*maxLogged, &u))
			s.want("flags", len(u.Flags), maxLogged+3)
			s.wantReads("Page", 0)
		},
	})
}

// TestRowsOfUncachedPage has 300 messages, of which the second block is cached. Wherever the page ends, the
// rows are complete up to the returned UID, and the next read can begin behind it.
func TestRowsOfUncachedPage(t *testing.T) {
	inScene(t, func(s *scene) {
		s.send(s.store.add(297, 0))
		s.flush()
		s.t.dropCache()
		_, err := s.flags(200)
		s.must(err)
		const first = 10
		loaded := imap.UIDSet{{Start: 1, Stop: 127}, {Start: 256, Stop: 383}}
		for limit, want := range map[int]imap.UID{50: 50, 127: 127, 130: 258, 1000: 383} {
			var page mailstore.Page
			s.must(s.store.Page(s.Context(), s.store.box, loaded, mailstore.FieldFlags, limit, &page))
			rows, last := s.t.appendPage(upTo(300), first, loaded, &page, nil)
			var got []imap.UID
			for _, row := range rows {
				got = append(got, row.UID)
			}
			s.want("last", last, want)
			s.want("rows", fmt.Sprint(got), fmt.Sprint(uidsFrom(first, min(want, 300))))
		}

		var page mailstore.Page
		s.must(s.store.Page(s.Context(), s.store.box, imap.UIDSetNum(1), mailstore.FieldFlags, 10, &page))
		_, last := s.t.appendPage(upTo(300), 1, loaded, &page, nil)
		s.want("last if the other messages are gone", last, imap.UID(383))
	})
}
