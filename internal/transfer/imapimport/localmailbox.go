package imapimport

import (
	"context"
	"math"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// This file prepares the local mailbox of a folderImport, and its UIDs.

// openMailbox finds or creates the local mailbox and the record for it.
func (imp *folderImport) openMailbox(ctx context.Context) error {
	info, err := imp.mailbox(ctx)
	if err != nil {
		return err
	}
	imp.localUIDNext = max(info.Counts.UIDNext, 1)
	if err := imp.useRecordFor(info.ID); err != nil {
		return err
	}
	if err := imp.adoptUIDValidity(ctx, &info); err != nil {
		return err
	}
	if imp.keepUIDs {
		if err := imp.raiseModSeq(ctx, info, imp.selected.HighestModSeq); err != nil {
			return err
		}
	}
	if imp.Options.Exact {
		return nil
	}
	if !imp.folder.subscribed || imp.record.subscribed {
		return nil // an earlier run has subscribed to the mailbox; since then the user decides
	}
	if err := imp.Store.Subscribe(ctx, imp.target.name); err != nil {
		return err
	}
	imp.record.subscribed = true
	return imp.State.note(imp.record, stateLine{Subscribed: true})
}

// mailbox finds or creates the local mailbox.
func (imp *folderImport) mailbox(ctx context.Context) (info mailstore.Info, err error) {
	i := slices.IndexFunc(imp.boxes, func(b mailstore.Info) bool { return b.Name == imp.target.name && !b.ID.IsZero() })
	if i >= 0 {
		return imp.boxes[i], nil
	}
	if len(imp.target.use) > 0 {
		info, err = imp.Store.CreateFor(ctx, imp.target.name, imp.target.use)
	} else {
		info, err = imp.Store.Create(ctx, imp.target.name)
	}
	if err == nil {
		imp.boxes = append(imp.boxes, info) // needed if the import tries the folder again
	}
	return info, err
}

// useRecordFor makes imp.record the record for the given local mailbox. If there is no such record, it
// creates one.
func (imp *folderImport) useRecordFor(box mailbox.ID) (err error) {
	server := imp.Server.Dialer.Addr
	old := imp.record
	if old != nil && old.box == box {
		if old.server == server {
			return nil
		}
		old.server = server
		return imp.State.note(old, stateLine{Server: server})
	}
	imp.record, err = imp.State.begin(imp.folder.name, imp.selected.UIDValidity, server, box)
	if err != nil || old == nil {
		return err
	}
	// The user has deleted the local mailbox of the earlier runs. Do not import its messages again.
	deleted := slices.Clone(old.messages)
	for i := range deleted {
		deleted[i].here = 0
	}
	return imp.State.saveMessages(imp.record, deleted)
}

// adoptUIDValidity gives the mailbox the remote UIDVALIDITY, if it never had a message. So clients need not
// download their mail again.
func (imp *folderImport) adoptUIDValidity(ctx context.Context, info *mailstore.Info) error {
	validity := imp.selected.UIDValidity
	imp.keepUIDs = validity != 0 && validity == info.UIDValidity
	if imp.keepUIDs || validity == 0 || imp.localUIDNext > 1 || imp.selected.UIDNotSticky {
		return nil
	}
	err := imp.Store.AdoptUIDs(ctx, info.ID, validity, 1)
	if mailbox.KindOf(err) == mailbox.Cannot {
		return nil
	}
	imp.keepUIDs = err == nil
	return err
}

// raiseModSeq keeps the mod-sequences of a mailbox with the remote UIDVALIDITY above the remote ones.
func (imp *folderImport) raiseModSeq(ctx context.Context, info mailstore.Info, remote mailbox.ModSeq) error {
	err := transfer.RaiseModSeq(ctx, imp.Store, info, remote)
	if mailbox.KindOf(err) == mailbox.Cannot {
		imp.warn("%s: clients may miss changes until they download the mailbox again: %v", imp.folder.name, err)
		return nil
	}
	return err
}

// raiseUnchanged is raiseModSeq for an unchanged folder, which an earlier version may have imported.
func (imp *folderImport) raiseUnchanged(ctx context.Context) error {
	info, found := imp.boxOf(imp.record)
	if !found || info.UIDValidity != imp.record.validity || imp.Options.DryRun {
		return nil
	}
	return imp.raiseModSeq(ctx, info, imp.folder.status.HighestModSeq)
}

// reserve is the number of UIDs that stay free above the remote UIDs. Until the last run, people
// still use the remote server, and their clients see new messages with new UIDs there. Local mail
// that arrives during this time must not get the same UIDs. As a consequence, messages that later
// runs import get new UIDs.
const reserve = 100_000

// reserveUIDs raises the local UIDNEXT, so that it is higher than all UIDs that clients may know
// from the remote server.
func (imp *folderImport) reserveUIDs(ctx context.Context) error {
	next := imp.selected.UIDNext
	if n := len(imp.record.messages); n > 0 { // Courier does not report UIDNEXT
		next = max(next, imp.record.messages[n-1].there+1)
	}
	if imp.Options.Exact {
		if !imp.keepUIDs || imp.incomplete || imp.localUIDNext >= next {
			return nil
		}
		return imp.Store.AdoptUIDs(ctx, imp.record.box, imp.selected.UIDValidity, next)
	}
	enoughLeft := imp.localUIDNext >= next+reserve/2
	nearOverflow := next > math.MaxUint32-2*reserve
	if !imp.keepUIDs || enoughLeft || nearOverflow {
		return nil
	}
	return imp.Store.AdoptUIDs(ctx, imp.record.box, imp.selected.UIDValidity, next+reserve)
}
