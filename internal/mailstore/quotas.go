package mailstore

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// Quotas limit the usage of accounts, see mailbox.QuotaUsage. The store updates the usage in the
// transaction of each change, so it is always exact. A change that would exceed a limit fails with
// an error of kind OverQuota. There are two exceptions: mailbox.QuotaPolicy lets deliveries and the
// trash exceed the limits, and Move and UpdateFlags may exceed them by the names of keywords that are
// new in the mailbox.
//
// Shared quotas are limits for several accounts together. Only the second exception applies to them.
type Quotas interface {
	// Quota returns an account's limits and usage.
	Quota(ctx context.Context, account mailbox.AccountID) (mailbox.Quota, error)

	// SetQuota sets an account's own limits. If l is nil, the account gets the default limits. A
	// limit of mailbox.KeepLimit gets the value that is in force, within the same transaction.
	SetQuota(ctx context.Context, account mailbox.AccountID, l *mailbox.QuotaLimits) error

	// RecountQuota counts an account's usage again. It returns the recorded usage (was) and the
	// counted usage (is). If repair is set, RecountQuota also corrects the recorded usage.
	RecountQuota(ctx context.Context, account mailbox.AccountID, repair bool) (was, is mailbox.QuotaUsage, err error)

	// SharedQuotaList returns all shared quotas, sorted by name.
	SharedQuotaList(ctx context.Context) ([]mailbox.SharedQuota, error)

	// SetSharedQuota changes the shared quota with this name. If there is none, SetSharedQuota
	// first creates one without limits. The error is of kind Cannot if mailbox.CheckSharedQuota
	// refuses the name. A limit of mailbox.KeepLimit stays as it is.
	SetSharedQuota(ctx context.Context, name string, c mailbox.SharedQuotaChange) error

	// RemoveSharedQuota removes a shared quota, or returns an error of kind NonExistent.
	RemoveSharedQuota(ctx context.Context, name string) error

	// AllQuotas returns the results of Quota, without Kept, and the shared quotas that apply to the
	// account, sorted by name. It counts the account's mailboxes only if their number has a limit,
	// because clients ask for the quotas of each mailbox.
	AllQuotas(ctx context.Context, account mailbox.AccountID) (own mailbox.Quota, shared []mailbox.SharedQuota, err error)
}
