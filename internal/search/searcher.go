package search

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/search/block"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// fewMessages is the number of messages up to which reading them is faster than reading the
	// index.
	fewMessages = 30
	// partsAtOnce limits the memory of a search: parts have about 1 KB.
	partsAtOnce = 8000
	// behind is a number of messages. If an index lacks at least this many, a search requests its
	// repair, because no event would complete the index soon. This happens after the move of an
	// account to another shard, for example.
	behind = 2 * batch
)

// A Searcher finds messages with the index. It implements mailstore.Searcher. Any number of
// goroutines may use it.
type Searcher struct {
	store  mailstore.Indexes
	log    zerolog.Logger
	lines  loglimit.Lines
	repair func(box mailbox.ID, damaged bool) // nil: damage is only logged

	searches, candidates, excluded atomic.Uint64
}

// NewSearcher returns a Searcher. It calls the function repair for a mailbox whose index is damaged
// or lacks many messages. The function must not wait. It may be nil.
func NewSearcher(store mailstore.Indexes, repair func(box mailbox.ID, damaged bool), log zerolog.Logger) *Searcher {
	return &Searcher{store: store, repair: repair, log: log}
}

// Search implements mailstore.Searcher. The result includes all messages that are not indexed, and
// those in damaged blocks of the index.
func (s *Searcher) Search(ctx context.Context, box mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error) {
	c := conditionOf(key).Within(maxRows)
	if c == nil || uidset.Count(uids) <= fewMessages {
		return uids, nil
	}
	x, err := s.store.Index(ctx, box)
	if err != nil {
		return nil, err
	}
	if int64(x.UIDNext)-1-int64(x.Done) >= behind && s.repair != nil {
		s.repair(box, false)
	}
	l, err := s.lookUp(ctx, box, &x, uids, c)
	if err != nil {
		return nil, err
	}
	found := uidset.Subtract(uids, uidset.Merge(l.excluded))
	s.searches.Add(1)
	s.candidates.Add(uint64(uidset.Count(found)))
	s.excluded.Add(uint64(uidset.Count(uids) - uidset.Count(found)))
	return found, nil
}

// Attachments implements mailstore.AttachmentSearcher.
func (s *Searcher) Attachments(ctx context.Context, box mailbox.ID, uids imap.UIDSet, text string) (imap.UIDSet, error) {
	c := conditionOfAttachments(text)
	if c == nil {
		return nil, nil
	}
	x, err := s.store.Index(ctx, box)
	if err != nil {
		return nil, err
	}
	if x.Done+1 < x.UIDNext && s.repair != nil {
		s.repair(box, false) // the other searches read the messages that the index lacks, but not their attachments
	}
	l, err := s.lookUp(ctx, box, &x, uids, c)
	if err != nil {
		return nil, err
	}
	return uidset.Intersect(uids, uidset.Merge(l.found)), nil
}

// report logs that an index is damaged, and requests its repair.
func (s *Searcher) report(box mailbox.ID) {
	if ok, _ := s.lines.Due(box.String()); ok {
		s.log.Error().Stringer("mailbox", box).
			Msg("the search index is damaged, or an earlier version has written it: it will be rebuilt, and until then each search reads the messages")
	}
	if s.repair != nil {
		s.repair(box, true)
	}
}

// lookUp divides the indexed messages into those that may fulfil c, and those that do not. It
// leaves out the messages of damaged blocks.
func (s *Searcher) lookUp(ctx context.Context, box mailbox.ID, x *mailstore.Index, uids imap.UIDSet, c *block.Condition) (*lookup, error) {
	l := &lookup{condition: c}
	for i, b := range x.Blocks {
		l.add(&b, uids)
		if len(l.parts) >= partsAtOnce || i == len(x.Blocks)-1 {
			if err := l.read(ctx, s.store, box); err != nil {
				return nil, err
			}
		}
	}
	if !l.damaged {
		return l, nil
	}
	now, err := s.store.Index(ctx, box)
	if err != nil {
		return nil, err
	}
	replaced := func(b mailstore.IndexBlock) bool { return !hasBlock(&now, b.ID) }
	if slices.ContainsFunc(x.Blocks, replaced) { // the parts of such a block may be missing
		return s.lookUp(ctx, box, &now, uids, c)
	}
	s.report(box)
	return l, nil
}

// hasBlock reports whether an index has the block with this ID.
func hasBlock(x *mailstore.Index, id int64) bool {
	return slices.ContainsFunc(x.Blocks, func(b mailstore.IndexBlock) bool { return b.ID == id })
}

// A lookup reads parts of several blocks together.
type lookup struct {
	condition *block.Condition
	blocks    []reading
	parts     []mailstore.IndexPart

	found, excluded imap.UIDSet // in any order
	damaged         bool
}

// A reading is a block that is being read.
type reading struct {
	id    int64
	head  *block.Head
	parts map[int][]byte
}

// add adds a block, if it has messages of uids.
func (l *lookup) add(b *mailstore.IndexBlock, uids imap.UIDSet) {
	head, err := block.Decode(b.Head)
	if err != nil {
		l.damaged = l.damaged || err != block.ErrLater
		return
	}
	if !uidset.Overlap(head.UIDs, uids) {
		return
	}
	l.blocks = append(l.blocks, reading{b.ID, head, make(map[int][]byte)})
	for _, n := range head.PartsFor(l.condition) {
		l.parts = append(l.parts, mailstore.IndexPart{Block: b.ID, Part: n})
	}
}

// read reads the blocks that were added since the last call.
func (l *lookup) read(ctx context.Context, store mailstore.Indexes, box mailbox.ID) error {
	byID := make(map[int64]map[int][]byte, len(l.blocks))
	for _, b := range l.blocks {
		byID[b.id] = b.parts
	}
	if len(l.parts) > 0 {
		keep := func(p mailstore.IndexPart, data []byte) { byID[p.Block][p.Part] = slices.Clone(data) }
		if err := store.IndexParts(ctx, box, l.parts, keep); err != nil {
			return err
		}
	}
	for _, b := range l.blocks {
		found, err := b.head.Find(l.condition, b.parts)
		if err != nil {
			l.damaged = true
			continue
		}
		l.found = append(l.found, uidset.Intersect(b.head.UIDs, found)...)
		l.excluded = append(l.excluded, uidset.Subtract(b.head.UIDs, found)...)
	}
	l.blocks, l.parts = l.blocks[:0], l.parts[:0]
	return nil
}

// maxRows limits the rows that one SEARCH reads of each block. A SEARCH may have hundreds of texts.
const maxRows = 1000

// conditionOf returns a condition that excludes no message matching key. The result is nil if the
// index cannot exclude any message.
func conditionOf(key imapwire.SearchKey) *block.Condition {
	switch k := key.(type) {
	case imapwire.SearchAnd:
		return block.All(conditionsOf(k)...)
	case imapwire.SearchOr:
		return block.AnyOf(conditionsOf(k)...)
	case imapwire.SearchText:
		return conditionOfText(k)
	}
	return nil // the index cannot prove that a message has a text, so NOT excludes none; dates and sizes are not indexed
}

func conditionsOf(keys []imapwire.SearchKey) []*block.Condition {
	list := make([]*block.Condition, len(keys))
	for i, k := range keys {
		list[i] = conditionOf(k)
	}
	return list
}

func conditionOfText(k imapwire.SearchText) *block.Condition {
	sides := []block.Side{block.Header}
	switch k.In {
	case imapwire.InBody:
		sides = []block.Side{block.Body, block.Attached}
	case imapwire.InText:
		sides = []block.Side{block.Header, block.Body, block.Attached}
	}
	words := message.FoldNeedle(k.Text)
	if len(words) == 0 && k.In == imapwire.InHeader && !k.Envelope { // the field must exist
		words = []string{strings.ToLower(k.Field)}
	}
	list := make([]*block.Condition, len(words))
	for i, word := range words {
		list[i] = block.Contains(word, sides...)
	}
	return block.All(list...)
}

// conditionOfAttachments returns the condition for finding a text in attachments. Few messages
// without the text fulfil it. If the text has less than four bytes, the result is nil, and the
// caller must not search attachments: about one in ten would match such a text by mistake.
func conditionOfAttachments(text string) *block.Condition {
	phrase := message.FoldPhrase(text)
	if len(phrase) < 4 {
		return nil
	}
	return block.Exactly(phrase, block.Attached)
}

// sideOf returns the side of a block to which the text of an area belongs.
func sideOf(a message.Area) block.Side {
	if a == message.InBody || a == message.InEmbedded {
		return block.Body
	}
	return block.Header
}

// Stats count the work of an Indexer and its Searcher since the start.
type Stats struct {
	Indexed    uint64 // messages
	Unreadable uint64 // messages that could not be read; also counted in Indexed
	Repaired   uint64 // damaged indexes that were rebuilt

	Searches   uint64 // searches that used the index
	Candidates uint64 // messages that these searches still had to read
	Excluded   uint64 // messages that these searches did not have to read
}

// Stats returns the figures of the Indexer.
func (ix *Indexer) Stats() Stats {
	return Stats{Indexed: ix.indexed.Load(), Unreadable: ix.unreadable.Load(), Repaired: ix.repaired.Load()}
}

// AddTo adds the figures of the Searcher to those of an Indexer.
func (s *Searcher) AddTo(to *Stats) {
	to.Searches += s.searches.Load()
	to.Candidates += s.candidates.Load()
	to.Excluded += s.excluded.Load()
}
