package quota

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// A Counter, such as mailstore.Quotas, recounts the messages of an account.
type Counter interface {
	// RecountQuota returns the recorded usage and the real one. If repair is true, it also corrects
	// the record.
	RecountQuota(ctx context.Context, account mailbox.AccountID, repair bool) (was, is mailbox.QuotaUsage, err error)
}

// A Recounted is the result for one user.
type Recounted struct {
	User    string
	Was, Is mailbox.QuotaUsage
	Err     error // why this account could not be counted; the other accounts are still counted
}

// Wrong reports whether the recorded usage was wrong.
func (r Recounted) Wrong() bool { return r.Err == nil && r.Was != r.Is }

// A Summary sums up a recount.
type Summary struct {
	Accounts int // all accounts, including wrong and failed ones
	Wrong    int // accounts whose recorded usage was wrong
	Failed   int // accounts that could not be counted
}

// Recount recounts the accounts of users one after the other, and reports each result. If repair is
// true, it also corrects wrong records. It skips users who were removed meanwhile. Only the end of
// ctx ends it early; Recount then returns the error of ctx.
func Recount(ctx context.Context, c Counter, users []mailbox.User, repair bool, report func(Recounted)) (Summary, error) {
	var sum Summary
	for _, u := range users {
		if err := ctx.Err(); err != nil {
			return sum, err
		}
		r := Recounted{User: u.Name}
		r.Was, r.Is, r.Err = c.RecountQuota(ctx, u.Account, repair)
		if mailbox.KindOf(r.Err) == mailbox.NonExistent {
			continue
		}
		if ctx.Err() != nil && r.Err != nil {
			return sum, ctx.Err()
		}
		sum.Accounts++
		switch {
		case r.Err != nil:
			sum.Failed++
		case r.Wrong():
			sum.Wrong++
		}
		report(r)
	}
	return sum, nil
}
