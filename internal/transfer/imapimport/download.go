package imapimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore/spool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
)

// window is the largest number of messages requested by one FETCH.
const window = 500

// A download fetches messages even from a server with faults. After a lost connection it continues
// with the next missing message. It leaves out messages that the server cannot send.
type download struct {
	*folderImport
	spool *batch
	todo  []imap.UID // UIDs to fetch later, ascending
	now   []imap.UID // UIDs to fetch next, taken from todo
	size  int        // number of messages requested at a time
	fails int        // failed requests for now[0] alone
	// failedInRow is the number of messages that were put aside since the last success.
	failedInRow int

	// empty is the last message whose size the server has given as 0. Servers also send an empty
	// text for messages that they cannot read.
	empty imap.UID

	// droppedAt is the first missing message of the last request that lost its connection to Dovecot.
	droppedAt imap.UID

	retryLater []imap.UID // failed messages, to try once more at the end
	last       bool       // failed messages are not put aside (any more)
	fault      error      // error that has kept the spool from being stored
	// retriedInVain is set when the first message that was put aside has failed again, usually after
	// manyAttempts. The server is then probably not busy, so the other messages get only
	// fewAttempts.
	retriedInVain bool
}

// importNew imports the new messages of the folder.
func (imp *folderImport) importNew(ctx context.Context, fresh []imap.UID) error {
	fresh, err := imp.align(ctx, fresh)
	if err != nil {
		return err
	}
	if err := imp.checkOrder(fresh); err != nil || len(fresh) == 0 {
		return err
	}
	if err := imp.recognise(ctx); err != nil {
		return err
	}
	s := new(batch)
	defer s.file.Close()
	d := download{folderImport: imp, spool: s, todo: fresh, size: window, last: imp.inOrder()}
	for len(d.now)+len(d.todo)+len(d.retryLater) > 0 && imp.gap == nil {
		if len(d.now)+len(d.todo) == 0 {
			d.todo = d.retryLater
			d.retryLater = nil
			d.last = true
		}
		if err := d.step(ctx); err != nil {
			// Store the messages that have already arrived, unless the store itself has failed.
			if d.fault == nil && ctx.Err() == nil {
				err = errors.Join(err, d.store(ctx))
			}
			return err
		}
	}
	if err := d.store(ctx); err != nil || imp.gap == nil {
		return err
	}
	return imp.gap.err()
}

// step requests the next messages, and handles a failure.
func (d *download) step(ctx context.Context) error {
	if d.spool.full() {
		return d.store(ctx)
	}
	if len(d.now) == 0 {
		n := min(window, len(d.todo))
		d.now, d.todo = slices.Clone(d.todo[:n]), d.todo[n:]
	}
	asked := slices.Clone(d.now[:min(d.size, len(d.now))])
	before := len(d.now)
	if c := d.connection.c; c.Err() != nil || c.Selected().Name != d.folder.name {
		if err := d.withFolder(ctx, func(*imapclient.Conn) error { return nil }); err != nil {
			return err
		}
	}
	failed := d.fetch(ctx, d.connection.c, asked)
	if failed != nil && lost(failed) && len(d.now) > 0 && d.connection.c.MayBeDovecot() {
		d.droppedAt = d.now[0]
	}
	switch {
	case d.fault != nil:
		return d.fault
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case failed == nil:
		return d.settle(ctx, asked)
	case d.busy(failed):
		return d.connection.wait(ctx, untilTimeout, failed)
	case len(d.now) == before && len(asked) == 1:
		return d.retrySingle(ctx, failed)
	}
	d.size = 1 // find the message that causes the failure
	return nil
}

// busy reports whether the server refuses requests because of overload. A lost connection does not
// count, since a single message may have caused it.
func (d *download) busy(err error) bool {
	return !lost(err) && d.Server.retry(err) == retryLong
}

// lost reports whether err has ended the connection.
func lost(err error) bool {
	_, refused := errors.AsType[*imapclient.StatusError](err)
	return !refused
}

// retrySingle is called after a request for a single message has failed. After several attempts it
// puts the message aside, to try it again at the end. If the message fails at the end too, it is
// skipped. If several messages fail one after the other, the server may be busy without saying so,
// and retrySingle waits.
func (d *download) retrySingle(ctx context.Context, failed error) error {
	code := imapclient.CodeOf(failed)
	unexplained := !lost(failed) && (code == "" || code == imap.ResponseCodeAlert)
	maxAttempts := fewAttempts
	if unexplained && d.last && !d.retriedInVain {
		maxAttempts = manyAttempts // with few messages left, a busy server looks like a broken message
	}
	d.fails++
	if d.fails < maxAttempts && d.Server.retry(failed) != retryNever && !d.connection.refusedTooLong() {
		return d.connection.rest(ctx)
	}
	d.retriedInVain = d.last
	uid := d.now[0]
	d.now = d.now[1:]
	d.fails = 0
	if d.last {
		d.skip(uid, atSource, "not delivered by the server, see the warnings", failed)
		return nil
	}
	d.retryLater = append(d.retryLater, uid)
	d.failedInRow++
	if d.failedInRow > 1 {
		return d.connection.wait(ctx, untilTimeout, failed)
	}
	return nil
}

// fetch requests messages. It removes each message that arrives from d.now.
func (d *download) fetch(ctx context.Context, c *imapclient.Conn, uids []imap.UID) error {
	m := c.Fetch(ctx, imapclient.Fetch{UIDs: imap.UIDSetNum(uids...), Items: "UID FLAGS INTERNALDATE BODY.PEEK[]"})
	var arriving arrival
	for d.fault == nil && d.spool.end < maxUnchecked && m.Next() {
		d.read(ctx, m, &arriving)
	}
	d.keep(ctx, &arriving)
	if d.fault != nil || d.spool.end >= maxUnchecked {
		c.Close()
	}
	return m.Close()
}

// An arrival is the message that is being received. A server may divide it among several responses.
type arrival struct {
	spooledMessage
	position                uint64 // see imapclient.Messages.Position
	hasFlags, whole, tooBig bool
}

// read adds one response to the arriving message, or keeps this message and begins the next one.
func (d *download) read(ctx context.Context, m *imapclient.Messages, l *arrival) {
	complete := l.whole && l.uid != 0 && l.hasFlags && !l.received.IsZero()
	if complete || m.Position() != l.position {
		d.keep(ctx, l)
	}
	l.position = m.Position()
	for i := m.Item(); i != nil; i = m.Item() {
		switch {
		case i.Name == "UID":
			if l.uid != 0 && l.uid != imap.UID(i.Number) { // one position for two messages
				d.keep(ctx, l)
			}
			l.uid = imap.UID(i.Number)
		case i.Name == "FLAGS":
			l.flags, l.hasFlags = i.Flags, true
		case i.Name == "INTERNALDATE":
			l.received = i.Time
		case i.Body != nil && i.Body.Size() > transfer.MaxMessage:
			l.tooBig = true // conn skips the unread data, or closes the connection
		case i.Body != nil:
			size, err := d.spool.write(i.Body)
			if errors.Is(err, spool.ErrWrite) {
				d.fault = err
				return
			}
			l.size = size
			l.whole = err == nil && size == i.Body.Size()
		}
	}
	l.whole = l.whole && !m.Damaged() // the length of the literal may have been wrong
}

// keep adds a message to the batch if it is complete and was requested, and empties it.
func (d *download) keep(ctx context.Context, arrived *arrival) {
	l := *arrived
	*arrived = arrival{position: l.position}
	row, listed := slices.BinarySearchFunc(d.rows, l.uid, func(r imapclient.Row, uid imap.UID) int {
		return cmp.Compare(r.UID, uid)
	})
	if listed && !l.hasFlags {
		l.flags = d.rows[row].Flags
	}
	i, wanted := slices.BinarySearch(d.now, l.uid)
	switch {
	case !wanted || d.fault != nil: // the message was not requested, or has already arrived
		return
	case i > 0 && d.inOrder(): // it is requested again after the earlier ones
		return
	case l.tooBig:
		d.skip(l.uid, atSource, fmt.Sprintf("larger than %d bytes", transfer.MaxMessage), nil)
	case !l.whole, l.size == 0 && l.uid != d.empty:
		return
	default:
		if l.size == 0 {
			d.warn("%s: message with UID %d is empty on the old server, and is imported as it is", d.folder.name, l.uid)
		}
		d.fault = d.spool.add(l.spooledMessage, d.connection.c.MayBeDovecot())
		if d.fault != nil {
			return
		}
	}
	d.now = slices.Delete(d.now, i, i+1)
	d.fails = 0
	d.failedInRow = 0
	d.connection.succeeded()
	// A check must wait for the end of the FETCH.
	if d.spool.full() && !slices.ContainsFunc(d.spool.spooled, spooledMessage.isSuspect) {
		d.fault = d.store(ctx)
	}
}

// store flushes and empties the spool, and leaves out truncated messages.
func (d *download) store(ctx context.Context) error {
	spooled := d.spool.spooled
	slices.SortFunc(spooled, func(a, b spooledMessage) int { return cmp.Compare(a.uid, b.uid) })
	spooled, d.fault = d.withoutTruncated(ctx, spooled)
	for d.fault == nil {
		n := batchLength(spooled)
		d.fault = d.flush(ctx, d.spool, spooled[:n])
		spooled = spooled[n:]
		if d.fault == nil && len(spooled) == 0 {
			return d.spool.empty()
		}
	}
	return d.fault
}

// settle handles messages that the server did not send, although the request was successful.
func (d *download) settle(ctx context.Context, asked []imap.UID) error {
	left := slices.DeleteFunc(asked, func(uid imap.UID) bool {
		_, still := slices.BinarySearch(d.now, uid)
		return !still
	})
	if len(left) == 0 {
		d.size = min(4*d.size, window)
		return nil
	}
	alone := d.size == 1
	d.size = 1
	var there imapclient.Search
	err := d.withFolder(ctx, func(c *imapclient.Conn) error {
		there = imapclient.Search{Key: imapwire.SearchSet{Set: imap.UIDSetNum(left...)}}
		return c.Do(ctx, &there)
	})
	if err != nil {
		return err
	}
	for _, uid := range left {
		switch {
		case !there.UIDs.Contains(uid) && uid == d.droppedAt:
			d.skip(uid, atSource, "not delivered by the server, see the warnings", errVanished)
		case !there.UIDs.Contains(uid):
			d.count.Skip("deleted on the old server during the import", true)
		case alone:
			again, err := d.noticeEmpty(ctx, uid)
			if again || err != nil {
				return err
			}
			d.skip(uid, atSource, "sent without text by the server", nil)
		default:
			continue // request it alone
		}
		d.now = slices.DeleteFunc(d.now, func(u imap.UID) bool { return u == uid })
	}
	return nil
}

// noticeEmpty asks for the size of a message that has come without text. It reports whether the
// message is newly known to be empty, and should be requested again.
func (d *download) noticeEmpty(ctx context.Context, uid imap.UID) (again bool, err error) {
	if d.empty == uid {
		return false, nil
	}
	err = d.withFolder(ctx, func(c *imapclient.Conn) error {
		responses := c.Fetch(ctx, imapclient.Fetch{UIDs: imap.UIDSetNum(uid), Items: "UID RFC822.SIZE"})
		for responses.Next() {
			if m, complete := readMessage(responses); complete && m.UID == uid && m.Size == 0 {
				d.empty = uid
			}
		}
		return responses.Close()
	})
	if isFolderError(err) { // the message is broken, which must not cost the others
		return false, nil
	}
	return d.empty == uid, err
}

// skip counts a message as skipped, and gives a warning with its UID and the cause. If cause is nil,
// the warning has the reason.
func (imp *folderImport) skip(uid imap.UID, failed side, reason string, cause error) {
	imp.incomplete = true
	imp.count.Skip(reason, false)
	cause = cmp.Or(cause, errors.New(reason))
	imp.warn("%s: message with UID %d is not imported: %v", imp.folder.name, uid, cause)
	if imp.inOrder() && !imp.gap.hides(uid) {
		imp.gap = &gap{uid: uid, cause: cause, side: failed}
	}
}
