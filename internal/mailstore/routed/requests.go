package routed

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// These methods pass a request to the store that has the account or the mailbox. The messages to be
// appended must have been received by the same store (see mailstore.Backend).

func (s *Store) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	return s.of(account).List(ctx, account)
}

// ListName implements mailstore.Mail.
func (s *Store) ListName(ctx context.Context, account mailbox.AccountID, name string) ([]mailstore.Info, error) {
	if s.upstream.HasAccount(account) {
		return s.upstream.List(ctx, account)
	}
	return s.Served.ListName(ctx, account, name)
}

// ListBelow implements mailstore.Mail.
func (s *Store) ListBelow(ctx context.Context, account mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	if s.upstream.HasAccount(account) {
		return s.upstream.List(ctx, account)
	}
	return s.Served.ListBelow(ctx, account, parent)
}

// ListLevel implements mailstore.Mail.
func (s *Store) ListLevel(ctx context.Context, account mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	if s.upstream.HasAccount(account) {
		return s.upstream.List(ctx, account)
	}
	return s.Served.ListLevel(ctx, account, parent)
}

func (s *Store) Lookup(ctx context.Context, account mailbox.AccountID, name string) (mailstore.Info, error) {
	return s.of(account).Lookup(ctx, account, name)
}

func (s *Store) Create(ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr) (mailstore.Info, error) {
	return s.of(account).Create(ctx, account, name, use)
}

func (s *Store) Delete(ctx context.Context, account mailbox.AccountID, name string) error {
	return s.of(account).Delete(ctx, account, name)
}

func (s *Store) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	return s.of(account).Rename(ctx, account, from, to)
}

func (s *Store) Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error {
	return s.of(account).Subscribe(ctx, account, name, on)
}

func (s *Store) Quota(ctx context.Context, account mailbox.AccountID) (mailbox.Quota, error) {
	return s.of(account).Quota(ctx, account)
}

func (s *Store) Snapshot(ctx context.Context, box mailbox.ID) (*mailstore.Snapshot, error) {
	return s.at(box).Snapshot(ctx, box)
}

func (s *Store) ChangesSince(ctx context.Context, box mailbox.ID, since mailbox.ModSeq) (*mailbox.Change, bool, error) {
	return s.at(box).ChangesSince(ctx, box, since)
}

func (s *Store) ClaimRecent(ctx context.Context, box mailbox.ID, upTo imap.UID) (imap.UID, error) {
	return s.at(box).ClaimRecent(ctx, box, upTo)
}

func (s *Store) Append(ctx context.Context, box mailbox.ID, messages []mailstore.Incoming) (mailstore.Appended, error) {
	return s.at(box).Append(ctx, box, messages)
}

func (s *Store) Replace(
	ctx context.Context, from mailbox.ID, uid imap.UID, to mailbox.ID, m mailstore.Incoming,
) (mailstore.Replaced, error) {
	return s.at(from).Replace(ctx, from, uid, to, m)
}

func (s *Store) UpdateFlags(ctx context.Context, box mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate) (mailstore.Flagged, error) {
	return s.at(box).UpdateFlags(ctx, box, uids, u)
}

func (s *Store) Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	return s.at(box).Expunge(ctx, box, uids)
}

func (s *Store) Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.at(from).Copy(ctx, from, to, uids)
}

func (s *Store) Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.at(from).Move(ctx, from, to, uids)
}

func (s *Store) Page(ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, p *mailstore.Page) error {
	return s.at(box).Page(ctx, box, uids, fields, limit, p)
}
