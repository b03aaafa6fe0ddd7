package upstream

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/mirror"
)

// An opening is a SELECT or EXAMINE on behalf of a client. The client gets some of the server's answers
// as they are.
type opening struct {
	client *clientSelect // nil if the opening serves no SELECT of a client
	sel    imapclient.Select
	all    *imapclient.Search // the list of UIDs, which follows in the same write; nil if none is needed

	// again means that the connection had opened the mailbox for changes before. Messages that have
	// arrived since are not recent any more: the server has reported them to this connection.
	again       bool
	firstRecent imap.UID // 0 if no message is recent, or the server does not say which
	// lists means that the mailbox needs a new mirror, so that its messages are listed too; see openAndList.
	lists   bool
	listing *firstListing // until the mailbox has it
}

func listOfUIDs() *imapclient.Search { return &imapclient.Search{Key: imapwire.SearchAnd{}} }

// run sends the SELECT, and the following commands in the same write. It ignores their refusals.
func (o *opening) run(ctx context.Context, c *imapclient.Conn, following ...imapclient.Command) error {
	o.again = isWritable(c, o.sel.Mailbox)
	commands := []imapclient.Command{&o.sel}
	if o.all != nil {
		commands = append(commands, o.all)
	}
	err := c.Do(ctx, append(commands, following...)...)
	if err := cmp.Or(o.sel.Err, imapclient.IgnoreRefusal(err)); err != nil {
		return err
	}
	return o.findRecent(ctx, c)
}

// messages returns the listed messages without those that arrived after the SELECT, and whether they are
// as many as it has counted.
func (o *opening) messages() (uids imap.UIDSet, whole bool) {
	if o.all == nil {
		return nil, false
	}
	uids = below(o.all.UIDs, o.sel.UIDNext)
	return uids, o.all.Err == nil && !o.all.Truncated && uidset.Count(uids) == o.sel.Exists
}

// firstRecentNumber returns the sequence number of the first recent message, or 0 if there is none.
func (o *opening) firstRecentNumber() uint32 {
	if o.sel.Recent == 0 || o.sel.Exists == 0 {
		return 0
	}
	return o.sel.Exists - min(o.sel.Recent, o.sel.Exists) + 1
}

// findRecent sets firstRecent. The recent messages are the last ones, so the other answers usually
// have the UID.
func (o *opening) findRecent(ctx context.Context, c *imapclient.Conn) error {
	number := o.firstRecentNumber()
	if number == 0 {
		return nil
	}
	if uids, whole := o.messages(); whole {
		o.firstRecent = nth(uids, number)
		return nil
	}
	for _, row := range o.sel.Changed {
		if row.Num == number && row.UID != 0 {
			o.firstRecent = row.UID
			return nil
		}
	}
	recent := imapclient.Search{Key: imapwire.SearchFlag(imapwire.FlagRecent), Lowest: true}
	err := c.Do(ctx, &recent)
	if len(recent.UIDs) > 0 {
		o.firstRecent = recent.UIDs[0].Start
	}
	return imapclient.IgnoreRefusal(err)
}

// status returns the data of the answer that STATUS would have too.
func (o *opening) status(sess *session) imapclient.StatusData {
	s := &o.sel
	status := imapclient.StatusData{
		Has:         imapclient.StatusMessages | imapclient.StatusUIDValidity,
		Messages:    s.Exists,
		UIDValidity: s.UIDValidity,
		UIDNext:     s.UIDNext,
	}
	if sess.can(imap.CapCondStore) && !s.NoModSeq && !s.NoUIDValidity { // QRESYNC needs the server's own UIDVALIDITY
		status.HighestModSeq = s.HighestModSeq
	}
	if sess.statusItems()&imapclient.StatusMailboxID != 0 {
		status.MailboxID = s.MailboxID
	}
	return status
}

// opened records the result of a successful opening.
func (b *box) opened(o *opening) {
	if client := o.client; client != nil {
		client.opening = o
		b.writes.Store(client.writes)
	}
	b.noteRights(&o.sel)
	b.generation.Store(rand.Uint64())
	next := o.sel.UIDNext
	if _, m := b.mirror(); next == 0 && m != nil {
		next = m.UIDNext()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case o.firstRecent > 0:
		b.recentFrom = o.firstRecent
		b.recentTo = max(o.sel.UIDNext, b.recentFrom+1)
	case o.again && b.recentFrom > 0:
	case next > 0:
		b.recentFrom = max(b.recentFrom, next)
	default:
		b.recentFrom = unlistedUID
	}
}

// unlistedUID is box.recentFrom until the watcher has listed the messages, if SELECT does not show the
// UID. Courier sends no UIDNEXT.
const unlistedUID = math.MaxUint32

// findRecentIn replaces unlistedUID with the help of a complete listing.
func (b *box) findRecentIn(list *mirror.List) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.recentFrom == unlistedUID {
		b.recentFrom = max(list.UIDNext(), 1)
	}
}

// claimRecent returns the first message that no session has claimed as recent, and claims all messages
// below upTo. The server gives \Recent to the connection that has selected the mailbox for the client,
// so this node decides which of its sessions gets it. Messages that have arrived since go to the
// clients of the mailbox's publisher, so that none is recent for two clients.
func (b *box) claimRecent(upTo imap.UID) imap.UID {
	b.mu.Lock()
	defer b.mu.Unlock()
	first := b.recentFrom
	if first == 0 || first >= upTo || first >= b.recentTo && !b.isPublisher.Load() {
		return upTo
	}
	b.recentFrom = upTo
	return first
}

// recent returns the first message that no session has claimed as recent. next is UIDNEXT.
func (b *box) recent(next imap.UID) imap.UID {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.recentFrom, next)
}

// opensReadOnly reports whether a call that opens b must use EXAMINE. client may be nil.
func (b *box) opensReadOnly(client *clientSelect) bool {
	if client != nil {
		return !client.writes
	}
	return !b.writes.Load()
}
