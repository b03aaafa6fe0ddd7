package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/admin/migrationplan"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

var errNoMigrations = &mailbox.Error{Kind: mailbox.Cannot, Op: "migrate", Text: "no server with an [[upstream]] is running here"}

// BeginMigration reserves a user for "imapd migrate", and reports the plan. The reservation ends with
// the operation.
type BeginMigration struct{ migrationplan.Request }

func (o BeginMigration) each(ctx context.Context, s *Service, report func(migrationplan.Plan)) error {
	if s.Migrations == nil {
		return errNoMigrations
	}
	return s.Migrations.Begin(ctx, o.Request, report)
}

// ContinueMigration takes a step for a user whom BeginMigration has reserved.
type ContinueMigration struct{ migrationplan.Step }

func (o ContinueMigration) do(ctx context.Context, s *Service) (None, error) {
	if s.Migrations == nil {
		return None{}, errNoMigrations
	}
	return None{}, s.Migrations.Continue(ctx, o.Step)
}

// DropDecisions undoes the moves of users, and drops the records of their migrations. It leaves out users
// who would then miss mail, unless Confirmed is set. If such a user has an unfinished migration, it only
// ends that.
type DropDecisions struct {
	Users     []string `json:"users"` // at most 2,000
	Confirmed bool     `json:"confirmed,omitempty"`
}

func (o DropDecisions) do(ctx context.Context, s *Service) (migrationplan.Dropped, error) {
	if s.Migrations == nil {
		return migrationplan.Dropped{}, errNoMigrations
	}
	return s.Migrations.Drop(ctx, o.Users, o.Confirmed)
}

// ListMigrations reports the records of migrations, sorted by user.
type ListMigrations struct {
	Users []string `json:"users,omitempty"` // empty: all
}

func (o ListMigrations) each(ctx context.Context, s *Service, report func(migrationplan.Record)) error {
	if s.Migrations == nil {
		return errNoMigrations
	}
	records, err := s.Migrations.Records(ctx, o.Users)
	for _, r := range records {
		report(r)
	}
	return err
}

// CountMigrations counts the records of migrations.
type CountMigrations struct{}

func (CountMigrations) do(ctx context.Context, s *Service) (migrationplan.RecordCount, error) {
	if s.Migrations == nil {
		return migrationplan.RecordCount{}, errNoMigrations
	}
	return s.Migrations.CountRecords(ctx)
}

// ExplainMigration says whether the record of a migration keeps mail from a user of the built-in store. It
// also works without a running server.
type ExplainMigration struct {
	User string `json:"user"`
}

func (o ExplainMigration) do(ctx context.Context, s *Service) (migrationplan.Effect, error) {
	name, err := s.Names.Normalize(o.User)
	if err != nil || s.RecordEffect == nil {
		return migrationplan.Effect{}, err
	}
	return s.RecordEffect(ctx, name)
}

// checkRename returns the reason why a user must not get another name, or nil.
func (s *Service) checkRename(from, to string) error {
	if err := s.refuseNewName(from, to); err != nil || s.CheckRename == nil {
		return err
	}
	oldName, _ := s.Names.Normalize(from) // the renaming reports invalid names
	newName, _ := s.Names.Normalize(to)
	if newName == "" {
		return nil
	}
	return s.CheckRename(oldName, newName)
}

// migrationNote restores the note that the user was migrated to the store, unless a later one exists.
func (r *userRestorer) migrationNote(ctx context.Context) error {
	if r.new.Name != r.old.Name {
		return nil
	}
	notes, err := placement.ReadNotes(ctx, r.from)
	saved := notes[r.old.Name]
	if err != nil || saved.Place != placement.Local {
		return err
	}
	return placement.ChangeNote(ctx, r.to, r.new.Name, func(note *placement.Note) {
		if saved.At.After(note.At) {
			*note = saved
		}
	})
}
