package push

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/mailbox"
)

// An account with a suspended device has an entry of the kind markEntry, so that the status need not read all
// devices. A mark only says where to look: the devices themselves decide. Nodes of 0.19.0 write no marks, and a crash
// may lose one, so each start and each review corrects them.

// maxMarks is the number of marks from which on reading all devices is faster than following each mark.
const maxMarks = 10_000

func hasSuspended(list []Device) bool {
	return slices.ContainsFunc(list, func(d Device) bool { return d.Suspended != "" })
}

// setMark adds or removes the mark of an account.
func (s *Service) setMark(ctx context.Context, account mailbox.AccountID, marked bool) error {
	return update(ctx, s, markEntry, account, "", func(value *bool) bool {
		*value = true
		return marked
	})
}

// marks returns the accounts with a mark.
func (s *Service) marks(ctx context.Context) (map[mailbox.AccountID]bool, error) {
	marked := make(map[mailbox.AccountID]bool)
	for e, err := range s.o.Entries.EachEntry(ctx, markEntry) {
		if err != nil {
			return nil, err
		}
		marked[e.Account] = true
	}
	return marked, nil
}

// eachMarked is like eachAccount, but may leave out the accounts without a suspended device.
func (s *Service) eachMarked(ctx context.Context, visit func(mailbox.AccountID, []Device)) error {
	marked, err := s.marks(ctx)
	if err != nil {
		return err
	}
	if len(marked) >= maxMarks {
		return s.eachAccount(ctx, visit)
	}
	for account := range marked {
		list, err := s.devices(ctx, account)
		if err != nil {
			return err
		}
		visit(account, list)
	}
	return nil
}

// correctMarks adds the missing marks, and removes those of accounts without a suspended device.
func (s *Service) correctMarks(ctx context.Context) error {
	needless, err := s.marks(ctx)
	if err != nil {
		return err
	}
	var missing []mailbox.AccountID
	err = s.eachAccount(ctx, func(account mailbox.AccountID, list []Device) {
		if !hasSuspended(list) {
			return
		}
		if !needless[account] {
			missing = append(missing, account)
		}
		delete(needless, account)
	})
	if err != nil {
		return err
	}
	for _, account := range missing {
		err := s.setMark(ctx, account, true)
		if err != nil {
			return err
		}
	}
	if len(missing) > 0 {
		s.failures.forgetScan()
	}
	for account := range needless {
		err := s.removeMark(ctx, account)
		if err != nil {
			return err
		}
	}
	return nil
}

// removeMark removes a mark, and puts it back if a device has been suspended meanwhile.
func (s *Service) removeMark(ctx context.Context, account mailbox.AccountID) error {
	err := s.setMark(ctx, account, false)
	if err != nil {
		return err
	}
	list, err := s.devices(ctx, account)
	if err != nil || !hasSuspended(list) {
		return err
	}
	return s.setMark(ctx, account, true)
}
