package upstream

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// CopyAll implements mailstore.Batcher.
func (r remote) CopyAll(ctx context.Context, from mailbox.ID, requests []mailstore.CopyRequest) []mailstore.Result[mailstore.Copied] {
	return r.store.transferAll(r.context(ctx), copyOp, from, requests)
}

// MoveAll implements mailstore.Batcher.
func (r remote) MoveAll(ctx context.Context, from mailbox.ID, requests []mailstore.CopyRequest) []mailstore.Result[mailstore.Copied] {
	return r.store.transferAll(r.context(ctx), moveOp, from, requests)
}

// transferAll copies or moves the messages of the first requests. One that needs several commands, or that adds
// messages to its own mailbox, runs alone.
func (s *Store) transferAll(ctx context.Context, op string, from mailbox.ID, requests []mailstore.CopyRequest) []mailstore.Result[mailstore.Copied] {
	first, err := s.newTransferJob(ctx, op, from, requests[0])
	if err != nil {
		return mailstore.Failure[mailstore.Copied](err)
	}
	if len(first.uids) == 0 {
		return make([]mailstore.Result[mailstore.Copied], 1)
	}
	runsAlone := func(t *transferJob) bool { return t.from == t.to || !t.isOneCommand() }
	jobs := []*transferJob{first}
	for _, request := range requests[1:] {
		t, err := s.newTransferJob(ctx, op, from, request)
		if err != nil || runsAlone(first) || runsAlone(t) {
			break
		}
		jobs = append(jobs, t)
	}

	err = s.change(ctx, first.from, op, anyUID, func(c *imapclient.Conn) error {
		runTransfers(ctx, c, jobs)
		return nil
	})
	if err != nil {
		return mailstore.Failure[mailstore.Copied](err)
	}
	results := make([]mailstore.Result[mailstore.Copied], len(jobs))
	doubtful := doubtfulWrites{}
	for i, t := range jobs {
		if len(t.uids) > 0 {
			results[i].Value, results[i].Err = s.finishTransfer(ctx, t, doubtful)
		}
	}
	s.resyncAll(ctx, doubtful)
	return results
}

// runTransfers sends the commands of all jobs, and undoes the jobs that have failed half way.
func runTransfers(ctx context.Context, c *imapclient.Conn, jobs []*transferJob) {
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(t *transferJob) bool { return len(t.uids) == 0 })
	first := jobs[0]
	backlog := first.from.backlogOn(c)
	isFollowed := first.to.backlogOn(c).isPending()
	exists := c.Exists()
	switch {
	case first.isOneCommand():
		sendTogether(ctx, c, jobs)
	case first.isEmulated():
		first.err = moveByCopy(ctx, c, first.uids, first.to, &first.transferred)
	default:
		first.err = sendInPieces(ctx, c, first.uids, first.command(), &first.transferred)
	}
	first.reported = first.err == nil && isFollowed && first.to.expectAppended(c, exists, first.dest)

	check := refusalCheck{conn: c}
	for _, t := range jobs {
		t.backlog = backlog
		t.undoAfter(ctx, c, t.to, t.err)
		t.err = Fault(t.op, check.explain(ctx, t.err), true)
	}
}

// sendTogether sends one command for each job in one write, and records the results.
func sendTogether(ctx context.Context, c *imapclient.Conn, jobs []*transferJob) {
	copies := make([]imapclient.Copy, len(jobs))
	commands := make([]imapclient.Command, len(jobs))
	for i, t := range jobs {
		copies[i] = t.command()
		commands[i] = &copies[i]
	}
	_ = c.Do(ctx, commands...) // each has its own result
	for i, t := range jobs {
		t.record(&copies[i])
		t.err = copies[i].Err
	}
}
