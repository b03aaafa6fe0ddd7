package upstream

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/contract"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// CopyAll implements contract.Batcher.
func (r remote) CopyAll(ctx context.Context, from mailbox.ID, requests []contract.CopyRequest) []contract.Result[mailstore.Copied] {
	return r.store.transferAll(r.context(ctx), from, requests, conn.Copy{})
}

// MoveAll implements contract.Batcher.
func (r remote) MoveAll(ctx context.Context, from mailbox.ID, requests []contract.CopyRequest) []contract.Result[mailstore.Copied] {
	return r.store.transferAll(r.context(ctx), from, requests, conn.Copy{Move: true})
}

// transferAll sends a command like template for each of the first requests that need no other commands.
func (s *Store) transferAll(
	ctx context.Context, from mailbox.ID, requests []contract.CopyRequest, template conn.Copy,
) []contract.Result[mailstore.Copied] {
	op, alone := "copy", s.Copy
	if template.Move {
		op, alone = "move", s.Move
	}
	var jobs []*transferJob
	for _, request := range requests {
		t, err := s.newTransferJob(ctx, op, from, request)
		if err != nil || t.from == t.to || !fitsCommand(t.uids, maxSet) || template.Move && !t.from.session.can(imap.CapMove) {
			break
		}
		jobs = append(jobs, t)
	}
	if len(jobs) == 0 || len(jobs[0].uids) == 0 {
		copied, err := alone(ctx, from, requests[0].To, requests[0].UIDs)
		return []contract.Result[mailstore.Copied]{{Value: copied, Err: err}}
	}

	err := s.change(ctx, jobs[0].from, op, anyUID, func(c *conn.Conn) error {
		sendTransfers(ctx, c, jobs, template)
		return nil
	})
	if err != nil {
		return contract.Failure[mailstore.Copied](err)
	}
	results := make([]contract.Result[mailstore.Copied], len(jobs))
	doubtful := doubtfulWrites{}
	for i, t := range jobs {
		if len(t.uids) > 0 {
			results[i].Value, results[i].Err = s.finishTransfer(ctx, t, doubtful)
		}
	}
	s.resyncAll(ctx, doubtful)
	return results
}

// sendTransfers sends the commands of all jobs in one write, and records their results.
func sendTransfers(ctx context.Context, c *conn.Conn, jobs []*transferJob, template conn.Copy) {
	jobs = slices.DeleteFunc(slices.Clone(jobs), func(t *transferJob) bool { return len(t.uids) == 0 })
	copies := make([]conn.Copy, len(jobs))
	commands := make([]conn.Command, len(jobs))
	for i, t := range jobs {
		t.backlog = t.from.backlogOn(c)
		copies[i] = template
		copies[i].UIDs = t.uids
		copies[i].Mailbox = t.to.name
		commands[i] = &copies[i]
	}
	_ = c.Do(ctx, commands...) // each has its own result
	for i, t := range jobs {
		t.record(&copies[i])
		t.undoAfter(ctx, c, t.to, copies[i].Err)
		t.err = Fault(t.op, copies[i].Err, true)
	}
}
