// Package search keeps an index of the text of messages, and finds messages with it.
//
// The index of a mailbox consists of blocks (package block), which are in the mail store. A
// [Searcher] returns the messages that may match a SEARCH, and its caller reads them. An [Indexer]
// adds new messages in batches.
//
// Messages never change, and UIDs are never reused. So a block stays correct for ever: an expunge
// needs no work, indexing a message twice does no harm, and a restored backup has the index of its
// messages. A search returns every message that is in no block, because it may match. So the index
// is never stale, and can be removed at any time.
package search
