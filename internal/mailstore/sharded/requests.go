package sharded

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/mailbox"
)

// These methods pass a request to the shard that has the account or the mailbox.

// fromAccount returns the result of f for the shard that has the account. The rules for f are the
// same as for the method on.
func (s *Store) fromAccount[T any](
	ctx context.Context, op string, account mailbox.AccountID, f func(*postgres.Store) (T, error),
) (v T, err error) {
	err = s.on(ctx, op, account, func(p *postgres.Store) (err error) {
		v, err = f(p)
		return err
	})
	return v, err
}

// fromBox does the same as fromAccount, for the account of a mailbox.
func (s *Store) fromBox[T any](
	ctx context.Context, op string, box mailbox.ID, f func(*postgres.Store) (T, error),
) (v T, err error) {
	account, err := s.owner(ctx, op, box)
	if err != nil {
		return v, err
	}
	return s.fromAccount(ctx, op, account, f)
}

// fromBoth does the same as fromBox, for two mailboxes of one account. It refuses mailboxes of
// different accounts: they may be on different shards, which cannot commit together.
func (s *Store) fromBoth[T any](
	ctx context.Context, op string, one, other mailbox.ID, f func(*postgres.Store) (T, error),
) (v T, err error) {
	account, err := s.owner(ctx, op, one)
	if err != nil {
		return v, err
	}
	also, err := s.owner(ctx, op, other)
	if err == nil && also != account {
		err = refuse(mailbox.Cannot, op, "the mailboxes belong to different accounts")
	}
	if err != nil {
		return v, err
	}
	return s.fromAccount(ctx, op, account, f)
}

// Mailboxes

func (s *Store) List(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	list, err := s.fromAccount(ctx, "list mailboxes", account, func(p *postgres.Store) ([]mailstore.Info, error) {
		return p.List(ctx, account)
	})
	s.routes.addBoxes(list...)
	return list, err
}

// ListName implements mailstore.Mail.
func (s *Store) ListName(ctx context.Context, account mailbox.AccountID, name string) ([]mailstore.Info, error) {
	list, err := s.fromAccount(ctx, "list mailboxes", account, func(p *postgres.Store) ([]mailstore.Info, error) {
		return p.ListName(ctx, account, name)
	})
	s.routes.addBoxes(list...)
	return list, err
}

// ListBelow implements mailstore.Mail.
func (s *Store) ListBelow(ctx context.Context, account mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	list, err := s.fromAccount(ctx, "list mailboxes", account, func(p *postgres.Store) ([]mailstore.Info, error) {
		return p.ListBelow(ctx, account, parent)
	})
	s.routes.addBoxes(list...)
	return list, err
}

// ListLevel implements mailstore.Mail.
func (s *Store) ListLevel(ctx context.Context, account mailbox.AccountID, parent string) ([]mailstore.Info, error) {
	list, err := s.fromAccount(ctx, "list mailboxes", account, func(p *postgres.Store) ([]mailstore.Info, error) {
		return p.ListLevel(ctx, account, parent)
	})
	s.routes.addBoxes(list...)
	return list, err
}

func (s *Store) Lookup(ctx context.Context, account mailbox.AccountID, name string) (mailstore.Info, error) {
	info, err := s.fromAccount(ctx, "find mailbox", account, func(p *postgres.Store) (mailstore.Info, error) {
		return p.Lookup(ctx, account, name)
	})
	s.routes.addBoxes(info)
	return info, err
}

func (s *Store) Create(
	ctx context.Context, account mailbox.AccountID, name string, use []imap.MailboxAttr,
) (mailstore.Info, error) {
	info, err := s.fromAccount(ctx, "create mailbox", account, func(p *postgres.Store) (mailstore.Info, error) {
		return p.Create(ctx, account, name, use)
	})
	s.routes.addBoxes(info)
	return info, err
}

func (s *Store) Delete(ctx context.Context, account mailbox.AccountID, name string) error {
	return s.on(ctx, "delete mailbox", account, func(p *postgres.Store) error {
		return p.Delete(ctx, account, name)
	})
}

func (s *Store) Rename(ctx context.Context, account mailbox.AccountID, from, to string) error {
	return s.on(ctx, "rename mailbox", account, func(p *postgres.Store) error {
		return p.Rename(ctx, account, from, to)
	})
}

func (s *Store) Subscribe(ctx context.Context, account mailbox.AccountID, name string, on bool) error {
	return s.on(ctx, "subscribe", account, func(p *postgres.Store) error {
		return p.Subscribe(ctx, account, name, on)
	})
}

func (s *Store) Snapshot(ctx context.Context, box mailbox.ID) (*mailstore.Snapshot, error) {
	return s.fromBox(ctx, "open mailbox", box, func(p *postgres.Store) (*mailstore.Snapshot, error) {
		return p.Snapshot(ctx, box)
	})
}

func (s *Store) ChangesSince(
	ctx context.Context, box mailbox.ID, since mailbox.ModSeq,
) (c *mailbox.Change, ok bool, err error) {
	err = s.onBox(ctx, "read changes", box, func(p *postgres.Store) (err error) {
		c, ok, err = p.ChangesSince(ctx, box, since)
		return err
	})
	return c, ok, err
}

func (s *Store) ClaimRecent(ctx context.Context, box mailbox.ID, upTo imap.UID) (imap.UID, error) {
	return s.fromBox(ctx, "claim recent messages", box, func(p *postgres.Store) (imap.UID, error) {
		return p.ClaimRecent(ctx, box, upTo)
	})
}

func (s *Store) AdoptUIDs(ctx context.Context, box mailbox.ID, validity uint32, next imap.UID) error {
	return s.onBox(ctx, "adopt UIDs", box, func(p *postgres.Store) error {
		return p.AdoptUIDs(ctx, box, validity, next)
	})
}

// RaiseModSeq is [postgres.Store.RaiseModSeq] in the shard of the mailbox.
func (s *Store) RaiseModSeq(ctx context.Context, box mailbox.ID, least mailbox.ModSeq) error {
	return s.onBox(ctx, "raise ModSeq", box, func(p *postgres.Store) error {
		return p.RaiseModSeq(ctx, box, least)
	})
}

func (s *Store) SetPrivateSeen(ctx context.Context, box mailbox.ID, private bool) error {
	return s.onBox(ctx, "change private flags", box, func(p *postgres.Store) error {
		return p.SetPrivateSeen(ctx, box, private)
	})
}

func (s *Store) Unseen(ctx context.Context, box mailbox.ID, guest mailbox.AccountID) (uint32, error) {
	return s.fromBox(ctx, "count unseen messages", box, func(p *postgres.Store) (uint32, error) {
		return p.Unseen(ctx, box, guest)
	})
}

func (s *Store) Annotations(ctx context.Context, account mailbox.AccountID) ([]mailbox.Annotation, error) {
	return s.fromAccount(ctx, "read annotations", account, func(p *postgres.Store) ([]mailbox.Annotation, error) {
		return p.Annotations(ctx, account)
	})
}

func (s *Store) Annotate(ctx context.Context, account mailbox.AccountID, changes []mailbox.Annotation) error {
	return s.on(ctx, "annotate", account, func(p *postgres.Store) error {
		return p.Annotate(ctx, account, changes)
	})
}

func (s *Store) ChangeAnnotations(ctx context.Context, account mailbox.AccountID, change mailstore.AnnotationChange) error {
	return s.on(ctx, "annotate", account, func(p *postgres.Store) error {
		return p.ChangeAnnotations(ctx, account, change)
	})
}

func (s *Store) SetSpecialUse(ctx context.Context, box mailbox.ID, use []imap.MailboxAttr) error {
	return s.onBox(ctx, "set special use", box, func(p *postgres.Store) error {
		return p.SetSpecialUse(ctx, box, use)
	})
}

// Messages

func (s *Store) UpdateFlags(
	ctx context.Context, box mailbox.ID, uids imap.UIDSet, u mailstore.FlagUpdate,
) (mailstore.Flagged, error) {
	return s.fromBox(ctx, "store flags", box, func(p *postgres.Store) (mailstore.Flagged, error) {
		return p.UpdateFlags(ctx, box, uids, u)
	})
}

func (s *Store) Expunge(ctx context.Context, box mailbox.ID, uids imap.UIDSet) (*mailbox.Change, error) {
	return s.fromBox(ctx, "expunge", box, func(p *postgres.Store) (*mailbox.Change, error) {
		return p.Expunge(ctx, box, uids)
	})
}

func (s *Store) Copy(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.fromBoth(ctx, "copy", from, to, func(p *postgres.Store) (mailstore.Copied, error) {
		return p.Copy(ctx, from, to, uids)
	})
}

func (s *Store) Move(ctx context.Context, from, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.fromBoth(ctx, "move", from, to, func(p *postgres.Store) (mailstore.Copied, error) {
		return p.Move(ctx, from, to, uids)
	})
}

func (s *Store) Page(
	ctx context.Context, box mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, page *mailstore.Page,
) error {
	return s.onBox(ctx, "read messages", box, func(p *postgres.Store) error {
		return p.Page(ctx, box, uids, fields, limit, page)
	})
}

func (s *Store) Body(ctx context.Context, box mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	return s.fromBox(ctx, "read body", box, func(p *postgres.Store) (mailstore.Body, error) {
		return p.Body(ctx, box, uid)
	})
}

// Kept messages

func (s *Store) KeptMailboxes(ctx context.Context, account mailbox.AccountID) ([]mailstore.Info, error) {
	return s.fromAccount(ctx, "list deleted messages", account, func(p *postgres.Store) ([]mailstore.Info, error) {
		return p.KeptMailboxes(ctx, account)
	})
}

func (s *Store) KeptPage(
	ctx context.Context, kept mailbox.ID, uids imap.UIDSet, fields mailstore.Fields, limit int, page *mailstore.Page,
) error {
	return s.onBox(ctx, "read messages", kept, func(p *postgres.Store) error {
		return p.KeptPage(ctx, kept, uids, fields, limit, page)
	})
}

func (s *Store) KeptBody(ctx context.Context, kept mailbox.ID, uid imap.UID) (mailstore.Body, error) {
	return s.fromBox(ctx, "read body", kept, func(p *postgres.Store) (mailstore.Body, error) {
		return p.KeptBody(ctx, kept, uid)
	})
}

func (s *Store) RestoreKept(ctx context.Context, kept, to mailbox.ID, uids imap.UIDSet) (mailstore.Copied, error) {
	return s.fromBoth(ctx, "restore messages", kept, to, func(p *postgres.Store) (mailstore.Copied, error) {
		return p.RestoreKept(ctx, kept, to, uids)
	})
}

// DeleteKept first ends an unfinished move of the account, whose hidden copy may have the messages too.
func (s *Store) DeleteKept(ctx context.Context, kept mailbox.ID, uids imap.UIDSet) (int, error) {
	const op = "delete messages for good"
	account, err := s.owner(ctx, op, kept)
	if err != nil {
		return 0, err
	}
	if _, err := s.endMove(ctx, account, ""); err != nil {
		return 0, err
	}
	return s.fromBox(ctx, op, kept, func(p *postgres.Store) (int, error) {
		return p.DeleteKept(ctx, kept, uids)
	})
}

// Search indexes. A move does not copy them: the new shard builds them again.

func (s *Store) Index(ctx context.Context, box mailbox.ID) (mailstore.Index, error) {
	return s.fromBox(ctx, "read index", box, func(p *postgres.Store) (mailstore.Index, error) {
		return p.Index(ctx, box)
	})
}

func (s *Store) IndexParts(
	ctx context.Context, box mailbox.ID, parts []mailstore.IndexPart, f func(p mailstore.IndexPart, data []byte),
) error {
	return s.onBox(ctx, "read index", box, func(p *postgres.Store) error {
		return p.IndexParts(ctx, box, parts, f)
	})
}

func (s *Store) ChangeIndex(ctx context.Context, box mailbox.ID, c mailstore.IndexChange) error {
	return s.onBox(ctx, "change index", box, func(p *postgres.Store) error {
		return p.ChangeIndex(ctx, box, c)
	})
}

// Unindexed implements mailstore.Indexes. Each shard is a source, as in GroupSources.
func (s *Store) Unindexed(
	ctx context.Context, source string, after mailbox.ID, waiting, limit int,
) ([]mailbox.ID, error) {
	const op = "find unindexed mailboxes"
	sh, err := s.named(op, source)
	if err != nil {
		return nil, err
	}
	return ask(sh, op, func(p *postgres.Store) ([]mailbox.ID, error) {
		return p.Unindexed(ctx, source, after, waiting, limit)
	})
}

// Users

func (s *Store) Quota(ctx context.Context, account mailbox.AccountID) (mailbox.Quota, error) {
	return s.fromAccount(ctx, "read quota", account, func(p *postgres.Store) (mailbox.Quota, error) {
		return p.Quota(ctx, account)
	})
}

func (s *Store) SetQuota(ctx context.Context, account mailbox.AccountID, l *mailbox.QuotaLimits) error {
	return s.on(ctx, "set quota", account, func(p *postgres.Store) error {
		return p.SetQuota(ctx, account, l)
	})
}

func (s *Store) RecountQuota(
	ctx context.Context, account mailbox.AccountID, repair bool,
) (was, is mailbox.QuotaUsage, err error) {
	err = s.on(ctx, "recount quota", account, func(p *postgres.Store) (err error) {
		was, is, err = p.RecountQuota(ctx, account, repair)
		return err
	})
	return was, is, err
}

func (s *Store) URLKeys(ctx context.Context, account mailbox.AccountID) ([]byte, error) {
	return s.fromAccount(ctx, "read URL keys", account, func(p *postgres.Store) ([]byte, error) {
		return p.URLKeys(ctx, account)
	})
}

func (s *Store) ReplaceURLKeys(ctx context.Context, account mailbox.AccountID, old, renewed []byte) ([]byte, error) {
	return s.fromAccount(ctx, "replace URL keys", account, func(p *postgres.Store) ([]byte, error) {
		return p.ReplaceURLKeys(ctx, account, old, renewed)
	})
}
