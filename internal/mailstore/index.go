package mailstore

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// Indexes are the search indexes of all mailboxes. An index consists of blocks that only
// package search understands. It is removed with its mailbox. When an account moves to another
// shard, its indexes are not copied.
type Indexes interface {
	// Index returns the index of a mailbox, without the parts of its blocks.
	Index(ctx context.Context, box mailbox.ID) (Index, error)

	// IndexParts calls f for each of the parts, in any order. It leaves out missing parts. The
	// parts of a removed block may disappear at once. f must not use its argument data after it has
	// returned.
	IndexParts(ctx context.Context, box mailbox.ID, parts []IndexPart, f func(p IndexPart, data []byte)) error

	// ChangeIndex makes all changes in c, or none. The error is of kind InUse if the index no
	// longer has the version c.Version.
	ChangeIndex(ctx context.Context, box mailbox.ID, c IndexChange) error

	// Unindexed returns up to limit mailboxes of a source (GroupSource.Name), in ascending order of
	// ID. It returns only mailboxes with an ID above afterID, and with at least minWaiting UIDs
	// above Index.Done.
	Unindexed(ctx context.Context, source string, afterID mailbox.ID, minWaiting, limit int) ([]mailbox.ID, error)
}

// An AttachmentSearcher is a Searcher that also knows the text of attachments. Only the search
// index has this text, so SEARCH TEXT and SEARCH BODY use the result without checking it.
type AttachmentSearcher interface {
	Searcher
	// Attachments returns the messages among uids that have this text in an attachment. For the text
	// LeftOut it returns the messages with an attachment that was not searched, or not as a whole.
	Attachments(ctx context.Context, box mailbox.ID, uids imap.UIDSet, text string) (imap.UIDSet, error)
}

// LeftOut is the text in the index for an attachment whose own text is not there, for example
// because it is too large. It has a character that no client can search for.
const LeftOut = "\x00left out"

// An Index is the state of a mailbox's search index.
type Index struct {
	Version int64    // changes with each ChangeIndex; 0: there is no index yet
	Done    imap.UID // the index is complete up to this UID
	UIDNext imap.UID // of the mailbox
	Blocks  []IndexBlock
}

// An IndexBlock is a stored block.
type IndexBlock struct {
	ID   int64 // never used again
	Head []byte
	Size int64 // of all parts, in bytes
}

// An IndexPart names a part of a block. Parts count from 0.
type IndexPart struct {
	Block int64
	Part  int
}

// An IndexChange is the argument of ChangeIndex.
type IndexChange struct {
	Version int64    // of the index to be changed
	Done    imap.UID // the new Index.Done
	Add     []NewIndexBlock
	Remove  []int64 // IDs of blocks
}

// A NewIndexBlock is a block to be stored. Part returns part n, which has at most 4 KB. It may be
// called several times for the same part. Its result is valid until the next call.
type NewIndexBlock struct {
	Head  []byte
	Parts int
	Part  func(n int) []byte
}

// A Searcher finds messages by their immutable data.
type Searcher interface {
	// Search returns all messages of uids that match key, and possibly others: the caller must
	// still check each of them. uids is static (no "*") and not empty. The key consists of
	// SearchAnd, SearchOr, SearchNot, SearchText, SearchDate and SearchSize; the caller itself
	// checks flags, mod-sequences and numbers. The error is of kind Unavailable if the search could
	// not be done.
	Search(ctx context.Context, box mailbox.ID, uids imap.UIDSet, key imapwire.SearchKey) (imap.UIDSet, error)
}

// A LearningSearcher is a Searcher that remembers the results of searches.
type LearningSearcher interface {
	Searcher
	// Learn records the exact result of a search in the messages uids: found has those that match
	// key. The key has the same form as for Search.
	Learn(box mailbox.ID, key imapwire.SearchKey, uids, found imap.UIDSet)
}
