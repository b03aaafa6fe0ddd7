package admin

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/importlog"
	"github.com/starling-mail/starling/mailbox"
)

var _ importlog.Store = (*mail)(nil)

// importLogsOf returns the records of the imports into an account.
func importLogsOf(store mailstore.Store, account mailbox.AccountID) importlog.Account {
	return importlog.Account{Entries: store, ID: account}
}

type listImportParts struct {
	Account mailbox.AccountID `json:"-"`
	Log     string            `json:"-"`
}

func (o listImportParts) do(ctx context.Context, s *Service) ([]importlog.Part, error) {
	logs := importLogsOf(s.Store, o.Account)
	return logs.ImportParts(ctx, o.Log)
}

func (m *mail) ImportParts(ctx context.Context, log string) ([]importlog.Part, error) {
	return m.s.Do(ctx, listImportParts{m.account, log})
}

type addImportPart struct {
	Account mailbox.AccountID `json:"-"`
	Log     string            `json:"-"`
	Part    importlog.Part    `json:"part"`
}

func (o addImportPart) do(ctx context.Context, s *Service) (None, error) {
	logs := importLogsOf(s.Store, o.Account)
	return None{}, logs.AddImportPart(ctx, o.Log, o.Part)
}

func (m *mail) AddImportPart(ctx context.Context, log string, part importlog.Part) error {
	return change(ctx, m.s, addImportPart{m.account, log, part})
}

type deleteImportPart struct {
	Account mailbox.AccountID `json:"-"`
	Log     string            `json:"-"`
	Number  int64             `json:"number"`
}

func (o deleteImportPart) do(ctx context.Context, s *Service) (None, error) {
	logs := importLogsOf(s.Store, o.Account)
	return None{}, logs.DeleteImportPart(ctx, o.Log, o.Number)
}

func (m *mail) DeleteImportPart(ctx context.Context, log string, number int64) error {
	return change(ctx, m.s, deleteImportPart{m.account, log, number})
}

// imports restores the records of imports, unless mail is missing: a repeated import would assume
// that the user deleted it.
func (r *userRestorer) imports(ctx context.Context) error {
	if r.damage.Count() > 0 || len(omissionsOf(r.from)) > 0 {
		return nil
	}
	from := importLogsOf(r.from, r.old.Account)
	to := importLogsOf(r.to, r.new.Account)
	return importlog.Copy(ctx, from, to, r.boxes)
}
