package imapserver

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// Compiled keys take far more memory than their command. So the rare searches with very many keys or
// very long texts take turns. All values are approximate, in bytes.
const (
	compiledKeySize   = 1 << 10
	compiledOctetSize = 128      // of a text; folding can make it eleven times as long
	largeSearch       = 1 << 20  // smaller ones never wait
	largeSearchMemory = 32 << 20 // of all large searches that run on a node
)

// compiledSize estimates the memory that a search of the built-in store needs for its keys.
func compiledSize(keys imapwire.SearchAnd) (bytes int64) {
	imapwire.EveryKey(keys, func(key imapwire.SearchKey) bool {
		bytes += compiledKeySize
		if text, ok := key.(imapwire.SearchText); ok {
			bytes += int64(len(text.Text)) * compiledOctetSize
		}
		return true
	})
	return bytes
}

// takeKeyMemory waits for the memory to compile keys. A zero deadline is none. If there is no error, the
// caller must call end before it writes the result, because the client may be slow.
func (sr *searcher) takeKeyMemory(keys imapwire.SearchAnd, deadline time.Time) (end func(), err error) {
	bytes := compiledSize(keys)
	if bytes < largeSearch || sr.account.onBackend() { // a slow backend must not hold up other users
		return func() {}, nil
	}
	return awaitMemory(sr.client, deadline, func(ctx context.Context) (func(), error) {
		return sr.workers.largeSearches.wait(ctx, sr.access.user.Account, bytes, largeSearchMemory)
	})
}
