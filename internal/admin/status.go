package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// GetStatus lists the current problems of all nodes. The error is of kind Cannot if no server is
// running.
type GetStatus struct{}

func (GetStatus) do(ctx context.Context, s *Service) (status.Summary, error) {
	if s.Status == nil {
		return status.Summary{}, &mailbox.Error{Kind: mailbox.Cannot, Op: "ask for the status", Text: "no server is running here"}
	}
	return s.Status(ctx)
}
