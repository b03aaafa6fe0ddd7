package upstream

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// minSet is the minimum space for UIDs in a command, in octets. It applies even if the list of
// items alone fills maxSet.
const minSet = 1000

// A fetcher passes the servers' answers to FETCH on to clients.
//
// Do not enable UTF8=ACCEPT or IMAP4rev2 on its connections. With either extension a server may
// send UTF-8 in the quoted strings of envelopes. Clients must not get such strings unless they have
// enabled one of the extensions themselves (RFC 6855 §3). All clients understand the form without
// UTF-8. The exception is imapclient.Conn.EnableForNames, with which the connection restores that form.
type fetcher struct {
	find  func(ctx context.Context, box mailbox.ID) (readTarget, error)
	cache *cache
	caps  imap.CapSet // of the server
	// receiver stores large sections that arrive before the client can get them.
	receiver mailstore.Receiver
}

func (s *Store) newFetcher(caps imap.CapSet) *fetcher {
	return &fetcher{find: s.readTarget, cache: s.cache, caps: caps, receiver: s}
}

// Fetch implements mailstore.Backend.
func (f *fetcher) Fetch(ctx context.Context, box mailbox.ID, uids, gaps imap.UIDSet, items *imapwire.FetchItems) mailstore.Relayed {
	return f.newAnswer(ctx, box, uids, gaps, items)
}

func (f *fetcher) newAnswer(ctx context.Context, box mailbox.ID, uids, gaps imap.UIDSet, items *imapwire.FetchItems) *fetchAnswer {
	a := &fetchAnswer{ctx: ctx, fetcher: f, gaps: gaps, request: newRequest(items)}
	a.current = newHeldMessage(a.request)
	a.target, a.err = f.find(ctx, box)
	a.box = boxKey{box, a.target.want.uidValidity, a.target.owner}
	a.pending = f.cache.begin(a.box)
	a.missing = slices.Clone(uids)
	a.usesCache = a.request.cacheable()
	return a
}

// A fetchAnswer is the answer to one request: first the messages in the cache, then those from the
// server, with as many commands as necessary. It implements mailstore.Relayed.
type fetchAnswer struct {
	ctx     context.Context
	fetcher *fetcher
	box     boxKey
	pending pendingItems
	target  readTarget
	request *request
	err     error
	missed  error // of kind Expunged: the reason why some messages are missing
	failed  error // the reason why existing messages are missing or incomplete
	omitted error // errUndecodable, if messages lack only BINARY sections

	asksFlags bool        // see AskFlags
	usesCache bool        // it has had all messages so far
	missing   imap.UIDSet // not found in the cache, and not requested from the server yet
	gaps      imap.UIDSet // see mailstore.Backend.Fetch

	batch   *fetchBatch        // that has asked for the messages; nil once the answer has all of its responses
	command imapclient.Command // in the batch
	isEarly bool               // the batch reads a response before the answer's turn

	lease     *connpool.Lease
	selection *selection
	messages  *imapclient.Messages // answers to the command in progress
	piece     imap.UIDSet          // UIDs in the last command for missing messages
	reported  imap.UIDSet          // the UIDs in piece that were delivered
	received  bool                 // the lease has delivered a message
	repair    repair

	current    *heldMessage // being read or delivered
	slot       int          // of the next item to deliver
	delivering bool
	ready      []*heldMessage // to deliver before further responses are read
	incomplete incomplete
}

// AskFlags implements mailstore.Relayed.
func (a *fetchAnswer) AskFlags() {
	a.asksFlags = true
	items := "UID FLAGS"
	if a.target.hasModSeqs { // so the mailbox's watcher sees that these flags are no news
		items += " MODSEQ"
	}
	a.request.text = items + strings.TrimPrefix(a.request.text, "UID")
}

// Flags implements mailstore.Relayed.
func (a *fetchAnswer) Flags() (flags mailbox.Flags, ok bool) {
	return a.current.flags, a.current.hasFlags
}

// Next implements mailstore.Relayed.
func (a *fetchAnswer) Next() imap.UID {
	if a.delivering && a.messages != nil && a.endsDamaged() {
		a.failed = cmp.Or(a.failed, errUnreadable) // the length of the last literal was probably wrong
	}
	a.current.reset()
	a.slot, a.delivering = 0, a.err == nil && (a.nextCached() || a.nextAnswered())
	if !a.delivering {
		return 0
	}
	return a.current.uid
}

// endsDamaged reads the rest of a response whose last section was streamed, and reports whether it
// is invalid.
func (a *fetchAnswer) endsDamaged() bool {
	before := a.messages.Damaged()
	for a.messages.Item() != nil {
	}
	return !before && a.messages.Damaged()
}

// nextAnswered moves to the next message from the server, and reports whether there is one.
func (a *fetchAnswer) nextAnswered() bool {
	for a.err == nil {
		switch {
		case len(a.ready) > 0:
			a.current, a.ready = a.ready[0], a.ready[1:]
			a.cacheItems()
			return true
		case a.batch != nil:
			if a.batch.next(a) {
				return true
			}
		case a.messages == nil && a.repair.active():
			a.askAgain()
		case a.messages == nil && !a.ask():
			return false
		case !a.messages.Next():
			a.finishCommand()
		default:
			a.received = true
			a.err = a.selection.check()
			if a.err == nil && a.readResponse(a.messages.Item()) {
				a.markReported()
				a.cacheItems()
				return true
			}
		}
	}
	return false
}

// ask requests the next part of the missing messages. It returns false if none are missing, or on
// an error.
func (a *fetchAnswer) ask() bool {
	if len(a.missing) == 0 {
		return false
	}
	var spans imap.UIDSet
	for spans = range imapclient.Pieces(uidset.Join(a.missing, a.gaps), max(maxSet-len(a.request.text), minSet)) {
		break
	}
	a.piece = uidset.Intersect(a.missing, spans)
	if a.lease == nil {
		a.lease, a.err = a.target.lease(a.ctx)
		if a.err != nil {
			return false
		}
		a.selection = a.target.selection(a.lease.Conn, a.missing[len(a.missing)-1].Stop)
	}
	a.reported = a.reported[:0]
	a.incomplete.clear()
	a.messages = a.lease.Fetch(a.ctx, imapclient.Fetch{UIDs: spans, Items: a.request.text}, a.commandsBefore()...)
	return true
}

// commandsBefore returns the commands to send before the next FETCH. A server without mod-sequences may
// answer with the flags that it has last reported on this connection, as Courier does.
func (a *fetchAnswer) commandsBefore() []imapclient.Command {
	before := a.selection.takePending()
	mayBeOutdated := len(before) == 0 && !a.target.hasModSeqs && !a.fetcher.caps.Has(imap.CapCondStore)
	if a.asksFlags && mayBeOutdated {
		return []imapclient.Command{&imapclient.Noop{}}
	}
	return before
}

// finishCommand ends the command in progress after its last answer.
func (a *fetchAnswer) finishCommand() {
	err := a.messages.Close()
	a.messages, a.incomplete.at = nil, nil
	if a.lease.Stale(a.ctx) && !a.received {
		a.lease.Release()
		a.lease = nil
		return
	}
	if a.lease.Err() == nil {
		a.err = a.selection.check()
		if a.err != nil {
			return
		}
	}
	if err != nil { // even if a repair completes the answer
		a.pending.discard()
	}
	repairing := a.repair.active()
	if !repairing {
		a.missing = uidset.Subtract(a.missing, a.piece)
	}
	if err != nil && !partial(err) {
		a.err = a.fault(err)
	} else if !repairing {
		a.beginRepair(a.fault(err))
	}
}

// fault returns the client's error for the error of a FETCH.
func (a *fetchAnswer) fault(err error) error {
	switch {
	case imapclient.CodeOf(err) == imap.ResponseCodeUnknownCTE: // RFC 3516 §4.3
		return errUndecodable
	case len(a.request.others) > 0:
		return clientFault("fetch", err)
	}
	return Fault("fetch", err, false)
}

// nextCached moves to the lowest missing message if the cache has all its requested items. After the
// first miss the server sends the rest, because many clients rely on the ascending order.
func (a *fetchAnswer) nextCached() bool {
	if !a.usesCache || len(a.missing) == 0 {
		return false
	}
	uid := a.missing[0].Start
	for n, value := range a.fetcher.cache.get(a.box, uid) {
		if a.request.named[n] && value != nil {
			a.current.set(n, mailstore.RelayedItem{Name: itemNames[n], Value: value})
		}
	}
	if a.current.count != a.request.count {
		a.current.reset()
		a.usesCache = false
		return false
	}
	a.current.uid = uid
	if uid == a.missing[0].Stop {
		a.missing = a.missing[1:]
	} else {
		a.missing[0].Start++
	}
	return true
}

// markReported adds the current message to the reported ones.
func (a *fetchAnswer) markReported() {
	if n, uid := len(a.reported), a.current.uid; n > 0 && uid < a.reported[n-1].Stop {
		a.reported.AddNum(uid) // rare: servers answer in order
	} else {
		uidset.Add(&a.reported, uid)
	}
}

// cacheItems puts the current message's items aside for the cache.
func (a *fetchAnswer) cacheItems() {
	var v values
	for n := range v {
		if a.current.got[n] {
			v[n] = a.current.items[n].Value
		}
	}
	if slices.Contains(a.current.got[:cachedItems], true) {
		a.pending.put(a.current.uid, v)
	}
}

// Item implements mailstore.Relayed.
func (a *fetchAnswer) Item() *mailstore.RelayedItem {
	for m := a.current; a.delivering && a.slot < len(m.got); {
		slot := a.slot
		a.slot++
		if m.got[slot] {
			return &m.items[slot]
		}
	}
	return nil
}

// Close implements mailstore.Relayed.
func (a *fetchAnswer) Close() error {
	for _, m := range append(a.ready, a.current) {
		m.reset()
	}
	a.incomplete.clear()
	a.ready, a.delivering = nil, false
	switch {
	case a.batch != nil:
		a.pending.discard()
		a.batch = nil
	case a.messages != nil:
		a.pending.discard()
		a.err = cmp.Or(a.err, Fault("fetch", skipRest(a.lease, a.messages), false))
	}
	a.messages = nil
	if a.lease != nil {
		a.lease.Release()
		a.lease = nil
	}
	if err := cmp.Or(a.err, a.failed, a.omitted, a.missed); err != nil {
		a.pending.discard()
		return err
	}
	a.pending.commit()
	return nil
}

// skipRest ends a FETCH whose client has gone. Closing the connection is fastest, but other clients
// may be unable to log in again. So for them the rest is read, until the pool has a replacement.
func skipRest(l *connpool.Lease, m *imapclient.Messages) error {
	session := connpool.Session{Credential: l.Credential()}
	if session.Clients() < 2 {
		return m.Close()
	}
	now, cancel := context.WithCancel(context.Background())
	cancel()
	defer session.ExpectAnswer(l, now)()
	return m.Drain()
}
