package search

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"
	"pgregory.net/rapid"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/mailbox"
)

// An echo is a Searcher that returns all messages, and records the messages that it was asked for.
type echo struct {
	asked imap.UIDSet
	err   error
}

func (e *echo) Search(_ context.Context, _ mailbox.ID, uids imap.UIDSet, _ imapwire.SearchKey) (imap.UIDSet, error) {
	e.asked = uids
	return uids, e.err
}

func span(start, stop imap.UID) imap.UIDSet { return imap.UIDSet{{Start: start, Stop: stop}} }

// TestMemory: a repeated search returns the earlier matches, and asks the index only about new
// messages. Another mailbox and another key are another question.
func TestMemory(t *testing.T) {
	e := new(echo)
	m := NewMemory(e, 1<<20)
	box, key := mailbox.ID{1}, imapwire.SearchKey(imapwire.SearchText{In: imapwire.InBody, Text: "x"})
	search := func(box mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey, want, asked imap.UIDSet) {
		t.Helper()
		e.asked = nil
		if got, err := m.Search(t.Context(), box, uids, key); err != nil || !slices.Equal(got, want) || !slices.Equal(e.asked, asked) {
			t.Errorf("%v, %v after a question for %v; want %v after a question for %v", got, err, e.asked, want, asked)
		}
	}
	search(box, span(1, 100), key, span(1, 100), span(1, 100))
	m.Learn(box, key, span(1, 100), imap.UIDSet{{Start: 7, Stop: 7}, {Start: 50, Stop: 51}})
	search(box, span(1, 100), key, imap.UIDSet{{Start: 7, Stop: 7}, {Start: 50, Stop: 51}}, nil)
	search(box, span(20, 50), key, span(50, 50), nil)
	search(box, span(51, 102), key, imap.UIDSet{{Start: 51, Stop: 51}, {Start: 101, Stop: 102}}, span(101, 102))
	search(mailbox.ID{2}, span(1, 9), key, span(1, 9), span(1, 9))
	search(box, span(1, 9), imapwire.SearchText{In: imapwire.InText, Text: "x"}, span(1, 9), span(1, 9))
	search(box, span(1, 9), imapwire.SearchNot{Key: key}, span(1, 9), span(1, 9))
	e.err = errors.New("down")
	if _, err := m.Search(t.Context(), box, span(1, 101), key); err == nil {
		t.Error("the error of the index is lost")
	}
}

// TestMemoryLimit: a Memory never exceeds its limit, and forgets the results that were not used for
// the longest time. Whatever it has forgotten, it never leaves out a match.
func TestMemoryLimit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const limit = 3000
		m := NewMemory(new(echo), limit)
		matches := func(key int, uid imap.UID) bool { return int(uid)%(key+2) == 0 }
		for range rapid.IntRange(1, 60).Draw(t, "searches") {
			n := rapid.IntRange(0, 8).Draw(t, "key")
			key := imapwire.SearchText{Text: strings.Repeat("x", n+1)}
			first := imap.UID(rapid.IntRange(1, 200).Draw(t, "first"))
			uids := span(first, first+imap.UID(rapid.IntRange(0, 200).Draw(t, "more")))
			got, err := m.Search(context.Background(), mailbox.ID{}, uids, key)
			if err != nil {
				t.Fatal(err)
			}
			var found imap.UIDSet
			for uid := uids[0].Start; uid <= uids[0].Stop; uid++ {
				if matches(n, uid) {
					uidset.Add(&found, uid)
				}
			}
			if missing := uidset.Subtract(found, got); len(missing) > 0 {
				t.Fatalf("%v are missing", missing)
			}
			m.Learn(mailbox.ID{}, key, uids, found)
			size := int64(0)
			for q, r := range m.results.All() {
				size += r.bytes(q)
			}
			if size != m.results.Size() || size > limit {
				t.Fatalf("%d bytes, recorded are %d", size, m.results.Size())
			}
		}
	})
}
