package admin

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A steppedStore lets a test act before each commit.
type steppedStore struct {
	mailstore.Store
	commits int
	// before gets the number of the commits so far. Its error replaces the next one. It may be nil.
	before func(commits int) error
}

func (s *steppedStore) commit(ctx context.Context, write func() error) error {
	if s.before != nil {
		if err := s.before(s.commits); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s.commits++
	return write()
}

func (s *steppedStore) AddUser(ctx context.Context, u mailbox.User, boxes []mailstore.NewMailbox) (out mailbox.User, err error) {
	err = s.commit(ctx, func() error {
		out, err = s.Store.AddUser(ctx, u, boxes)
		return err
	})
	return out, err
}

func (s *steppedStore) UpdateUser(ctx context.Context, account mailbox.AccountID, c mailbox.UserChange) error {
	return s.commit(ctx, func() error { return s.Store.UpdateUser(ctx, account, c) })
}

func (s *steppedStore) WriteUsers(ctx context.Context, list []mailbox.UserWrite, boxes []mailstore.NewMailbox) error {
	return s.commit(ctx, func() error { return s.Store.WriteUsers(ctx, list, boxes) })
}

func (s *steppedStore) RemoveUser(ctx context.Context, account mailbox.AccountID, check precondition) error {
	return s.commit(ctx, func() error { return s.Store.RemoveUser(ctx, account, check) })
}

func (s *steppedStore) RestoreUser(ctx context.Context, account mailbox.AccountID, name string) (out mailbox.User, err error) {
	err = s.commit(ctx, func() error {
		out, err = s.Store.RestoreUser(ctx, account, name)
		return err
	})
	return out, err
}

func (s *steppedStore) DeleteRemoved(ctx context.Context, account mailbox.AccountID) error {
	return s.commit(ctx, func() error { return s.Store.DeleteRemoved(ctx, account) })
}

func (s *steppedStore) SetQuota(ctx context.Context, account mailbox.AccountID, l *mailbox.QuotaLimits) error {
	return s.commit(ctx, func() error { return s.Store.SetQuota(ctx, account, l) })
}

func (s *steppedStore) SetSharedQuota(ctx context.Context, name string, c mailbox.SharedQuotaChange) error {
	return s.commit(ctx, func() error { return s.Store.SetSharedQuota(ctx, name, c) })
}

func (s *steppedStore) RemoveSharedQuota(ctx context.Context, name string) error {
	return s.commit(ctx, func() error { return s.Store.RemoveSharedQuota(ctx, name) })
}

func (s *steppedStore) ChangeRights(ctx context.Context, c mailbox.RightsChange) error {
	return s.commit(ctx, func() error { return s.Store.ChangeRights(ctx, c) })
}

func (s *steppedStore) ChangeMembers(ctx context.Context, group string, add, remove []mailbox.AccountID) error {
	return s.commit(ctx, func() error { return s.Store.ChangeMembers(ctx, group, add, remove) })
}

func (s *steppedStore) ChangeEntry(ctx context.Context, kind string, account mailbox.AccountID, key string, c mailstore.EntryChange) error {
	return s.commit(ctx, func() error { return s.Store.ChangeEntry(ctx, kind, account, key, c) })
}

func (s *steppedStore) ChangeAnnotations(ctx context.Context, account mailbox.AccountID, c mailstore.AnnotationChange) error {
	return s.commit(ctx, func() error { return s.Store.ChangeAnnotations(ctx, account, c) })
}

func (s *steppedStore) Annotate(ctx context.Context, account mailbox.AccountID, list []mailbox.Annotation) error {
	return s.commit(ctx, func() error { return s.Store.Annotate(ctx, account, list) })
}

func (s *steppedStore) Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (out mailstore.Info, err error) {
	err = s.commit(ctx, func() error {
		out, err = s.Store.Create(ctx, account, name, use)
		return err
	})
	return out, err
}

func (s *steppedStore) Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error {
	return s.commit(ctx, func() error { return s.Store.Subscribe(ctx, account, name, on) })
}

func (s *steppedStore) SetPrivateSeen(ctx context.Context, box mailbox.ID, private bool) error {
	return s.commit(ctx, func() error { return s.Store.SetPrivateSeen(ctx, box, private) })
}

func (s *steppedStore) AdoptUIDs(ctx context.Context, box mailbox.ID, validity uint32, next imap.UID) error {
	return s.commit(ctx, func() error { return s.Store.AdoptUIDs(ctx, box, validity, next) })
}

func (s *steppedStore) Append(ctx context.Context, box mailbox.ID, list []mailstore.Incoming) (out mailstore.Appended, err error) {
	err = s.commit(ctx, func() error {
		out, err = s.Store.Append(ctx, box, list)
		return err
	})
	return out, err
}
