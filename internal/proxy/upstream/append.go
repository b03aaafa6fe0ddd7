package upstream

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

const appendOp = "append"

// maxWaitingAppends limits the commands of a batch that wait for the server's permission to send a literal.
// Each takes a round trip, during which the client gets no answers.
const maxWaitingAppends = 8

// Append implements mailstore.Writer. It accepts several messages only if the server has
// MULTIAPPEND (RFC 3502).
func (s writer) Append(ctx context.Context, id mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error) {
	result := s.appendAll(ctx, []mailstore.AppendRequest{{To: id, Messages: messages}})[0]
	return result.Value, result.Err
}

// AppendAll implements mailstore.Batcher. It does not use MULTIAPPEND, where one refusal would concern all.
func (r remote) AppendAll(ctx context.Context, selected mailbox.ID, requests []mailstore.AppendRequest) []mailstore.Result[mailstore.Appended] {
	return writer{r.store, selected}.appendAll(r.context(ctx), requests)
}

// An upload is one APPEND.
type upload struct {
	box      *box
	messages []mailstore.Incoming
	flags    mailbox.Flags          // of all messages
	before   *imapclient.StatusData // of the mailbox
	command  *imapclient.Append
}

func (s *Store) newUpload(ctx context.Context, r mailstore.AppendRequest) (*upload, error) {
	b, err := s.box(ctx, r.To, appendOp)
	if err != nil {
		return nil, err
	}
	if len(r.Messages) == 0 || len(r.Messages) > 1 && !b.session.can(imap.CapMultiAppend) {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: appendOp, Text: "the server accepts only one message at a time"}
	}
	u := &upload{box: b, messages: r.Messages, before: b.status.Load()}
	for _, m := range r.Messages {
		if err := b.checkAppend(m); err != nil {
			return nil, err
		}
		u.flags = u.flags.Union(m.Flags)
	}
	u.command = appendCommand(b, r.Messages, true)
	return u, nil
}

// An uploadBatch sends uploads on one connection.
type uploadBatch struct {
	*sideWrite
	uploads  []*upload
	reported *box // whose watcher has got the server's report of the new messages; may be nil
}

func (s writer) appendAll(ctx context.Context, requests []mailstore.AppendRequest) []mailstore.Result[mailstore.Appended] {
	first, err := s.newUpload(ctx, requests[0])
	if err != nil {
		return mailstore.Failure[mailstore.Appended](err)
	}
	sess := first.box.session
	batch := &uploadBatch{sideWrite: s.newSideWrite(sess, s.selected), uploads: []*upload{first}}
	batch.target = first.box.name
	for _, request := range requests[1:] {
		u, err := s.newUpload(ctx, request)
		// Without UNSELECT, the target decides how the connection leaves its mailbox.
		if err != nil || u.box != first.box && !sess.can(imap.CapUnselect) {
			break
		}
		batch.uploads = append(batch.uploads, u)
		if u.box == batch.own {
			batch.target = u.box.name
		}
	}

	err = sess.write(ctx, writeRequest{
		op:         appendOp,
		need:       batch.need(),
		repetition: atMostOnce,
		prepare:    func(l *connpool.Lease) (bool, error) { return s.leaveExamined(ctx, l, batch.selectedTarget(l.Conn)) },
		run: func(c *imapclient.Conn) error {
			batch.send(ctx, c)
			return nil
		},
	})
	if err != nil {
		return mailstore.Failure[mailstore.Appended](err)
	}

	results := make([]mailstore.Result[mailstore.Appended], len(batch.uploads))
	doubtful := doubtfulWrites{}
	for i, u := range batch.uploads {
		err := Fault(appendOp, u.command.Err, true)
		results[i].Err = err
		switch {
		case err == nil:
			results[i].Value = s.appended(ctx, u.box, u.before, u.command)
			s.announceAdded(u.box, results[i].Value.UIDs, u.box == batch.reported)
		case outcomeUnknown(err):
			doubtful.add(u.box, nil)
		case mailbox.KindOf(err) == mailbox.NonExistent:
			s.gone(u.box, mailbox.EventDeleted)
		}
	}
	s.resyncAll(ctx, doubtful)
	return results
}

// selectedTarget returns the mailbox that c has selected if it gets messages, and otherwise nil.
func (batch *uploadBatch) selectedTarget(c *imapclient.Conn) *box {
	for _, u := range batch.uploads {
		if u.box.name == c.Selected().Name {
			return u.box
		}
	}
	return nil
}

// leaveExamined is writeRequest.prepare for APPEND. selected is the result of selectedTarget. Courier refuses
// APPEND to a mailbox selected by EXAMINE. Dovecot is known to accept it.
func (s *Store) leaveExamined(ctx context.Context, l *connpool.Lease, selected *box) (mayBeDead bool, err error) {
	switch {
	case selected == nil || !l.Selected().ReadOnly || l.IsDovecot():
		return l.Used, nil
	case l.Caps().Has(imap.CapUnselect): // SELECT would take \Recent from the client's own SELECT
		return false, imapclient.IgnoreRefusal(l.Do(ctx, &imapclient.Unselect{}))
	}
	return s.selectBox(ctx, selected, l.Conn, selectWritable)
}

// send sends the first uploads, and removes the others from the batch.
func (batch *uploadBatch) send(ctx context.Context, c *imapclient.Conn) {
	batch.uploads = batch.uploads[:batch.countSendable(c)]
	commands := batch.leave(c)
	selected := batch.selectedTarget(c)
	isFollowed := len(commands) == 0 && selected != nil && selected.backlogOn(c).isPending()
	for _, u := range batch.uploads {
		commands = append(commands, u.command)
	}
	exists := c.Exists()
	// Cyrus reports no mod-sequence with new messages, so the watcher must select the mailbox anyway.
	if isFollowed && c.RoundTrip() > near && !c.IsCyrus() {
		selected.appendAndFetch(ctx, c, commands)
	} else {
		_ = c.Do(ctx, commands...) // each has its own result
	}

	var added imap.UIDSet // the last ones in the selected mailbox
	for _, u := range batch.uploads {
		if u.flags.Keywords != "" && u.command.Err == nil {
			batch.session.takesKeywords.Store(true)
		}
		if refusesKeywords(u.command.Err, u.flags) && c.Err() == nil {
			u.command = appendCommand(u.box, u.messages, false)
			batch.do(ctx, c, u.command)
		}
		if u.box == selected && u.command.Err == nil {
			added = u.command.UIDs
		}
	}
	if isFollowed && selected.expectAppended(c, exists, added) {
		batch.reported = selected
	}
	check := refusalCheck{conn: c}
	for _, u := range batch.uploads {
		u.command.Err = check.explain(ctx, u.command.Err)
	}
}

// countSendable returns the number of uploads that go in one write.
func (batch *uploadBatch) countSendable(c *imapclient.Conn) int {
	takesKeywords := c.IsDovecot() || batch.session.takesKeywords.Load()
	waiting := 0
	for i, u := range batch.uploads {
		if c.WaitsForLiteral(u.command.Messages[0]) {
			waiting++
		}
		mayBeRepeated := u.flags.Keywords != "" && !takesKeywords // later messages must not overtake it
		if mayBeRepeated || waiting == maxWaitingAppends {
			return i + 1
		}
	}
	return len(batch.uploads)
}
