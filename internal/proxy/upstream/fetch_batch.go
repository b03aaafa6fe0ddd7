package upstream

import (
	"context"
	"io"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// maxEarly limits the messages of a batch that wait for their turn, in the units of heldMessage.size.
const maxEarly = 16 * maxHeld

// A fetchBatch sends the first FETCH of several answers in one write. Dovecot sends the messages of up to
// four commands before the first reply, so those of later answers are held. An answer that lacks messages in
// the end asks for them by itself.
type fetchBatch struct {
	answers   []*fetchAnswer
	lease     *connpool.Lease // nil after the end
	selection *selection
	messages  *imapclient.Messages
	held      map[*fetchAnswer]int // the size of the early messages
}

// FetchAll implements mailstore.Batcher.
func (r remote) FetchAll(ctx context.Context, id mailbox.ID, requests []mailstore.FetchRequest) ([]mailstore.Relayed, func()) {
	ctx = r.context(ctx)
	f := r.store.newFetcher(r.Capabilities())
	b := &fetchBatch{held: map[*fetchAnswer]int{}}
	var answers []mailstore.Relayed
	var fetches []imapclient.Fetch
	room := maxSets
	for _, request := range requests {
		a := f.newAnswer(ctx, id, request.UIDs, request.Gaps, request.Items)
		spans := uidset.Join(a.missing, a.gaps)
		size := len(spans.String()) + len(a.request.text)
		room -= size
		if a.err != nil || size > maxSet || room < 0 {
			if len(answers) == 0 {
				answers = append(answers, a)
			}
			break
		}
		answers = append(answers, a)
		if len(spans) > 0 {
			b.answers = append(b.answers, a)
			fetches = append(fetches, imapclient.Fetch{UIDs: spans, Items: a.request.text})
		}
	}
	if len(fetches) > 1 && slices.ContainsFunc(b.answers, (*fetchAnswer).needsServer) {
		b.send(ctx, fetches)
	}
	return answers, b.close
}

// needsServer reports whether the cache lacks a requested item.
func (a *fetchAnswer) needsServer() bool {
	if !a.usesCache {
		return true
	}
	for _, uid := range uidset.List(a.missing) {
		for n, value := range a.fetcher.cache.get(a.box, uid) {
			if a.request.named[n] && value == nil {
				return true
			}
		}
	}
	return false
}

func (b *fetchBatch) send(ctx context.Context, fetches []imapclient.Fetch) {
	target := b.answers[0].target
	lease, err := target.lease(ctx)
	var highest imap.UID
	for _, a := range b.answers {
		a.err = err
		highest = max(highest, a.missing[len(a.missing)-1].Stop)
	}
	if err != nil {
		return
	}
	b.lease = lease
	b.selection = target.selection(lease.Conn, highest)
	var commands []imapclient.Command
	b.messages, commands = lease.FetchAll(ctx, fetches, b.selection.takePending()...)
	for i, a := range b.answers {
		a.batch = b
		a.command = commands[i]
		a.messages = b.messages
		a.piece = a.missing
		a.usesCache = false
	}
}

// next reads one response for the answer whose turn it is, and reports whether that has a message now.
func (b *fetchBatch) next(a *fetchAnswer) bool {
	delete(b.held, a)
	if b.lease != nil && b.messages.NextDuring(a.command) {
		return b.readResponse(a)
	}
	unanswered := uidset.Subtract(a.piece, a.reported)
	a.batch = nil
	a.messages = nil
	if b.lease != nil && (len(unanswered) > 0 || b.lease.Err() != nil) {
		b.finish()
	}
	a.missing = unanswered
	a.concludeBatch(imapclient.FirstError(a.command))
	return false
}

// concludeBatch takes the result of the answer's command in a batch. Without any message, an error does not
// count, since the answer repeats the command.
func (a *fetchAnswer) concludeBatch(err error) {
	if err == nil || len(a.reported) == 0 {
		return
	}
	a.pending.discard()
	switch {
	case !partial(err):
		a.err = a.fault(err)
	case len(a.missing) == 0:
		a.beginRepair(a.fault(err)) // it only records the refusal
	}
}

// readResponse gives a response to its answer. It reports whether it has completed a message of current,
// which may be nil.
func (b *fetchBatch) readResponse(current *fetchAnswer) bool {
	item := b.messages.Item()
	for item != nil && (item.Name == "FLAGS" || item.Name == "MODSEQ") {
		item = b.messages.Item()
	}
	a := current // a server that does not send the UID first probably answers in order
	if item != nil && item.Name == "UID" {
		a = b.answerFor(imap.UID(item.Number))
	}
	if a == nil || b.selection.check() != nil || a != current && b.isFull() {
		b.discard(item)
		return false
	}
	if a != current {
		b.hold(a, item)
		return false
	}
	if !a.readResponse(item) {
		return false
	}
	a.markReported()
	a.cacheItems()
	return true
}

// answerFor returns the answer that waits for a message, or nil.
func (b *fetchBatch) answerFor(uid imap.UID) *fetchAnswer {
	for _, a := range b.answers {
		if a.batch != nil && a.piece.Contains(uid) {
			return a
		}
	}
	return nil
}

// hold reads a response for a later answer.
func (b *fetchBatch) hold(a *fetchAnswer, first *imapclient.Item) {
	before := a.incomplete.size
	a.isEarly = true
	complete := a.readResponse(first)
	a.isEarly = false
	b.held[a] += a.incomplete.size - before
	if !complete {
		a.err = nil // the spool may be full, but the answer will not need it in its turn
		a.current.reset()
		b.discard(b.messages.Item())
		return
	}
	a.markReported()
	b.held[a] += a.current.size()
	a.ready = append(a.ready, a.current)
	a.current = newHeldMessage(a.request)
}

func (b *fetchBatch) isFull() bool {
	total := 0
	for _, size := range b.held {
		total += size
	}
	return total >= maxEarly
}

// discard reads the rest of a response. It was requested, so it must not count against
// imapclient.Limits.Skip.
func (b *fetchBatch) discard(first *imapclient.Item) {
	for item := first; item != nil; item = b.messages.Item() {
		if item.Body != nil {
			_, _ = io.Copy(io.Discard, item.Body) // the commands get the connection's error
		}
	}
}

// finish reads all further responses, so that the connection is free for other commands.
func (b *fetchBatch) finish() {
	for b.messages.Next() {
		b.readResponse(nil)
	}
	_ = b.messages.Close() // each command has its own result
	b.lease.Release()
	b.lease = nil
}

// close ends the batch, and the answers that the caller has not used.
func (b *fetchBatch) close() {
	abandoned := false
	for _, a := range b.answers {
		abandoned = abandoned || len(a.missing) > 0
		if a.batch != nil {
			_ = a.Close() // nobody waits for the result
		}
	}
	if b.lease == nil {
		return
	}
	if abandoned {
		_ = skipRest(b.lease, b.messages)
	}
	b.finish()
}
