package memory

import (
	"context"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// QuotaList implements mailstore.Inventory. It leaves out all accounts: asking for each is as fast.
func (s *Store) QuotaList(context.Context) (map[mailbox.AccountID]mailbox.Quota, error) {
	return nil, nil
}

// MailboxList implements mailstore.Inventory, like QuotaList.
func (s *Store) MailboxList(context.Context) (map[mailbox.AccountID][]mailstore.MailboxSummary, error) {
	return nil, nil
}
