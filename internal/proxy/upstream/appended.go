package upstream

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// If APPEND or COPY runs on the connection that has its target selected, the server answers with EXISTS.
// The watcher then fetches the new messages, and the client need not ask for them too.

// dovecotQueue is the number of pipelined commands after which Dovecot looks for new messages.
const dovecotQueue = 4

// appendAndFetch sends commands that add messages to the selected mailbox, and fetches these in the same
// write. The rows go to the backlog, so the watcher need not ask for them.
func (b *box) appendAndFetch(ctx context.Context, c *imapclient.Conn, commands []imapclient.Command) {
	delaysExists := &b.session.server.delaysExists
	if c.IsDovecot() || delaysExists.Load() {
		for range dovecotQueue - 1 {
			commands = append(commands, &imapclient.Noop{})
		}
	}
	fetch := imapclient.Fetch{UIDs: imap.UIDSet{{Start: max(c.UIDNext(), 1)}}, Items: "UID FLAGS"}
	if b.serverNumbersChanges() {
		fetch.Items += " MODSEQ"
	}
	m := c.Fetch(ctx, fetch, commands...)
	for m.Next() {
		m.Row()
	}
	if m.Close() != nil { // each command has its own result
		return
	}
	for _, command := range commands {
		a, ok := command.(*imapclient.Append)
		if ok && a.Mailbox == b.name && len(a.UIDs) > 0 && a.UIDs[0].Start >= c.UIDNext() {
			delaysExists.Store(true) // the FETCH has missed it, as at a Dovecot with another greeting
		}
	}
}

// An appendReport is the resync that follows such a command.
type appendReport struct {
	uid    imap.UID // of the last message
	result chan resyncResult
}

// expectAppended requests the resync for new messages if c has more than existed before, and reports
// whether it has done so. The caller still holds c, so the watcher cannot have begun without the request.
func (b *box) expectAppended(c *imapclient.Conn, existed uint32, uids imap.UIDSet) bool {
	w := b.currentWatcher()
	if w == nil || len(uids) == 0 || c.Follow == nil || c.Exists() <= existed {
		return false
	}
	report := &appendReport{uid: uids[len(uids)-1].Stop, result: make(chan resyncResult, 1)}
	inBacklog := b.backlogOn(c).isPending() // the watcher may have taken another connection meanwhile
	w.request(resyncRequest{callers: []chan resyncResult{report.result}, urgency: urgent, inBacklog: inBacklog})
	b.lastAppend.Store(report)
	return true
}

// announceAdded makes all sessions find new messages. expected is the result of expectAppended.
func (s *Store) announceAdded(b *box, uids imap.UIDSet, expected bool) {
	if expected && len(uids) > 0 {
		s.tellOthers(b, uids)
	} else {
		s.resyncSoon(b, uids)
	}
}

// AwaitAppend waits until the mailbox's watcher has found a message whose command the server has answered
// with EXISTS. It returns nil for other messages, and after an error.
func (r remote) AwaitAppend(ctx context.Context, id mailbox.ID, uid imap.UID) *mailbox.Change {
	b, err := r.store.box(r.context(ctx), id, "read changes")
	if err != nil {
		return nil
	}
	report := b.lastAppend.Load()
	if report == nil || report.uid != uid || !b.lastAppend.CompareAndSwap(report, nil) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	select {
	case <-ctx.Done():
		return nil
	case result := <-report.result:
		if result.err == nil && result.change == nil {
			return b.progressChange(result.at)
		}
		return result.change
	}
}
