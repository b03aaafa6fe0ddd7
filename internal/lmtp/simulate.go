package lmtp

import (
	"context"
	"io"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/mailbox"
)

// Simulate reports what Deliver would do with the same arguments. It changes and sends nothing. The error is
// of kind Cannot if another server keeps the user's mail.
func (s *Server) Simulate(ctx context.Context, to, from string, r io.Reader) (report filters.Report, err error) {
	m := &mail{trace: s.newTrace(from, "", nil)}
	m.spool, err = s.spooler.receive(r)
	if err != nil {
		return report, err
	}
	defer m.spool.Close()
	rcpt, err := s.searchLocalOnly(ctx, to)
	if err != nil {
		return report, err
	}
	result, err := s.filter(ctx, m, rcpt, m.trace.header(to))
	for _, c := range result.Copies {
		report.Actions = append(report.Actions, filters.Action{Kind: "store", Target: c.Mailbox, Flags: c.Flags})
	}
	for _, address := range result.Redirects {
		report.Actions = append(report.Actions, filters.Action{Kind: "redirect", Target: address})
	}
	return report, err
}

func (s *Server) searchLocalOnly(ctx context.Context, to string) (recipient, error) {
	rcpt, err := s.resolve(ctx, to)
	if err == nil && rcpt.route != nil {
		return rcpt, &mailbox.Error{Kind: mailbox.Cannot, Op: "recipient", Err: ErrElsewhere}
	}
	return rcpt, err
}
