package search

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lru"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Memory is a Searcher that remembers the results of earlier searches. Messages never change, and
// UIDs are never reused. So if a client repeats a search, only new messages are read. It implements
// mailstore.LearningSearcher. Any number of goroutines may use it.
//
// The text of attachments can change, because another program extracts it. So a Memory must not
// belong to an index with such text.
type Memory struct {
	searcher mailstore.Searcher
	limit    int64 // largest size of all results

	mu      sync.Mutex
	results lru.Map[question, result]
}

// A question identifies a search.
type question struct {
	box mailbox.ID
	key string // the whole key in Go syntax
}

// A result has the known answers to a question. The sets never change, because searches may still
// read them.
type result struct {
	checked, found imap.UIDSet // found is a part of checked
}

// bytes returns the approximate size of r and its question, including the memory for their place in a
// Memory.
func (r *result) bytes(q question) int64 {
	const rangeSize = 8
	return int64(300 + 2*len(q.key) + rangeSize*(cap(r.checked)+cap(r.found)))
}

// NewMemory returns a Memory of at most limit bytes that asks the given Searcher about new messages.
func NewMemory(s mailstore.Searcher, limit int) *Memory {
	return &Memory{searcher: s, limit: int64(limit)}
}

func questionOf(box mailbox.ID, key imapwire.SearchKey) question {
	return question{box, fmt.Sprintf("%#v", key)}
}

func (m *Memory) resultOf(box mailbox.ID, key imapwire.SearchKey) result {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.results.Get(questionOf(box, key)); known != nil {
		return *known
	}
	return result{}
}

// Matches returns messages that certainly match key. The caller must not change the result.
func (m *Memory) Matches(box mailbox.ID, key imapwire.SearchKey) imap.UIDSet {
	return m.resultOf(box, key).found
}

// Search implements mailstore.Searcher.
func (m *Memory) Search(ctx context.Context, box mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error) {
	r := m.resultOf(box, key)
	known := uidset.Intersect(uids, r.found)
	uids = uidset.Subtract(uids, r.checked)
	if len(uids) == 0 {
		return known, nil
	}
	more, err := m.searcher.Search(ctx, box, uids, key)
	if err != nil {
		return nil, err
	}
	return uidset.Merge(slices.Concat(known, more)), nil
}

// Learn implements mailstore.LearningSearcher. If the memory is full, it forgets the results that
// were not used for the longest time.
func (m *Memory) Learn(box mailbox.ID, key imapwire.SearchKey, uids, found imap.UIDSet) {
	q := questionOf(box, key)
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.results.At(q, 0)
	r.checked = slices.Clip(uidset.Merge(slices.Concat(r.checked, uids)))
	// Without the known matches, the list is usually in order already.
	r.found = slices.Clip(uidset.Merge(slices.Concat(r.found, uidset.Subtract(found, r.found))))
	m.results.At(q, r.bytes(q))
	for m.results.Size() > m.limit {
		m.results.RemoveOldest()
	}
}

// Forget removes all results. Those that came from a faulty index may lack messages.
func (m *Memory) Forget() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.results = lru.Map[question, result]{}
}
