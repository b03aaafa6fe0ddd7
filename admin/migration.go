package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/migration/plan"
	"github.com/starling-mail/starling/mailbox"
)

var errNoMigrations = &mailbox.Error{Kind: mailbox.Cannot, Op: "migrate", Text: "no server with an [[upstream]] is running here"}

// BeginMigration reserves a user for "imapd migrate", and reports the plan. The reservation ends with
// the operation.
type BeginMigration struct{ plan.Request }

func (o BeginMigration) each(ctx context.Context, s *Service, report func(plan.Plan)) error {
	if s.Migrations == nil {
		return errNoMigrations
	}
	return s.Migrations.Begin(ctx, o.Request, report)
}

// ContinueMigration takes a step for a user whom BeginMigration has reserved.
type ContinueMigration struct{ plan.Step }

func (o ContinueMigration) do(ctx context.Context, s *Service) (None, error) {
	if s.Migrations == nil {
		return None{}, errNoMigrations
	}
	return None{}, s.Migrations.Continue(ctx, o.Step)
}
