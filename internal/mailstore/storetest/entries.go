package storetest

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// RunEntries tests a store that implements mailstore.Entries.
func RunEntries(t *testing.T, open func(t *testing.T, o Options) mailstore.Store) {
	f := &fixture{T: t, ctx: t.Context(), store: open(t, Options{Publish: func([]mailbox.Event) {}})}
	s, a := f.store, mailbox.NewAccountID()
	set := func(kind, key, value string, err error, events ...mailbox.Event) error {
		return s.ChangeEntry(f.ctx, kind, a, key, func([]byte) ([]byte, []mailbox.Event, error) { return []byte(value), events, err })
	}
	cursor, err := f.store.FeedEnd(f.ctx)
	f.must(err)
	var writers sync.WaitGroup
	for range 20 { // the entry does not exist at first
		writers.Go(func() {
			addOne := func(old []byte) ([]byte, []mailbox.Event, error) { return append(old, 'x'), nil, nil }
			if err := s.ChangeEntry(f.ctx, "count", a, "", addOne); err != nil {
				t.Error(err)
			}
		})
	}
	const many = 520 // more than a page
	for i := range many {
		writers.Go(func() {
			if err := set("many", fmt.Sprintf("%03d", i), "v", nil); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	event, refusal := mailbox.Event{Kind: mailbox.EventWatched, Account: a, Name: "INBOX", Report: "{}"}, errors.New("no")
	f.equal("error", errors.Is(set("count", "refused", "v", refusal, event), refusal), true)
	f.must(set("count", "removed", "v", nil))
	f.must(set("count", "removed", "", nil, event))
	list, err := s.EntriesOf(f.ctx, "count", a)
	f.must(err)
	f.equal("entries", list, []mailstore.Entry{{Kind: "count", Account: a, Value: []byte("xxxxxxxxxxxxxxxxxxxx")}})
	for key, want := range map[string]string{"007": "v", "7": "", "\xff": ""} {
		value, err := s.EntryValue(f.ctx, "many", a, key)
		f.must(err)
		f.equal("value of "+key, string(value), want)
	}
	n := 0
	for e, err := range s.EachEntry(f.ctx, "many") {
		f.must(err)
		f.equal("key", e.Key, fmt.Sprintf("%03d", n))
		n++
	}
	f.equal("number", n, many)
	events, _, err := f.store.ReadFeed(f.ctx, cursor, 10)
	f.must(err)
	if len(events) != 1 || events[0].Report != event.Report {
		t.Errorf("the feed has %+v, want %+v", events, event)
	}
}
