package imapimport

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// A folderImport imports one folder.
type folderImport struct {
	*accountImport
	folder *folder
	target target
	count  transfer.Count

	selected  imapclient.Select // the first response to EXAMINE
	rows      []imapclient.Row  // the listed messages, in the order of their UIDs
	record    *record           // nil: a dry run of a folder that was never imported
	former    *record           // record of an earlier UIDVALIDITY, which may have the same messages
	before    uint32            // number of messages that the folder had in the last complete run, or 0
	keepUIDs  bool
	next      imap.UID // the lowest possible local UIDNEXT
	known     matches
	missing   bool // some message was not imported
	partial   bool // rows lacks some messages
	untouched bool // the folder has not changed since the last run, so it is not opened
	gap       *gap // nil unless an import in order has left out a message
}

// errRenumbered means that the folder's UIDVALIDITY has changed during the import.
var errRenumbered = errors.New("the old server gave all messages in the folder new UIDs during the import: run the import again")

func (imp *folderImport) doubt(format string, args ...any) {
	imp.count.Doubts++
	imp.missing = true
	imp.warn("%s: %s", imp.folder.name, fmt.Sprintf(format, args...))
}

// run imports the folder: it lists the messages on the server, and then applies the differences.
func (imp *folderImport) run(ctx context.Context) error {
	if imp.unchanged() {
		imp.untouched = true
		imp.count.Found, imp.count.Known = int(imp.folder.status.Messages), int(imp.folder.status.Messages)
		if err := imp.raiseUnchanged(ctx); err != nil {
			return err
		}
		return imp.overwrite(ctx)
	}
	if err := imp.listMessages(ctx); err != nil {
		return err
	}
	fresh, changed := imp.classify(imp.rows)
	imp.countFound(fresh)
	if imp.folder.has(imap.MailboxAttrAll) && !imp.Options.Exact {
		var err error
		fresh, err = imp.unlabelled(ctx, fresh)
		if err != nil {
			return err
		}
	}
	if imp.Options.DryRun {
		for range fresh {
			imp.count.Skip("dry run", true)
		}
		imp.result.Flagged += len(changed)
		return imp.expunge(ctx)
	}
	if err := imp.open(ctx); err != nil {
		return err
	}
	if err := imp.merge(ctx, changed); err != nil {
		return err
	}
	if err := imp.importNew(ctx, fresh); err != nil {
		return err
	}
	if err := imp.expunge(ctx); err != nil {
		return err
	}
	if err := imp.overwrite(ctx); err != nil {
		return err
	}
	if err := imp.reserveUIDs(ctx); err != nil {
		return err
	}
	return imp.recordComplete()
}

// listMessages sets v.rows to the messages that have changed since the last run, or to all
// messages.
func (imp *folderImport) listMessages(ctx context.Context) error {
	var rows []imapclient.Row
	var since mailbox.ModSeq
	err := imp.withFolder(ctx, func(c *imapclient.Conn) (err error) {
		imp.findRecords()
		since = imp.since(c)
		rows, err = imp.fetchRows(ctx, c, since)
		if err == nil && since > 0 && imp.missesMessages(rows) {
			since = 0
			rows, err = imp.fetchRows(ctx, c, since)
		}
		if err != nil {
			return err
		}
		return imp.verify(ctx, c, rows)
	})
	if err != nil {
		return err
	}
	imp.rows = rows
	counted := imp.selected.Exists
	if s := imp.folder.status; s != nil && counted == 0 {
		counted = s.Messages
	}
	if since == 0 && len(rows) < int(counted) {
		imp.doubt("the server counts %d messages but lists only %d", counted, len(rows))
	}
	imp.partial = imp.missing
	return nil
}

// countFound counts the folder's messages, and those of them that earlier runs have imported.
func (imp *folderImport) countFound(fresh []imap.UID) {
	imp.count.Found = int(imp.selected.Exists)
	for _, uid := range fresh {
		if imp.selected.UIDNext != 0 && uid >= imp.selected.UIDNext {
			imp.count.Found++ // arrived after EXAMINE
		}
	}
	imp.count.Found = max(imp.count.Found, len(fresh))
	imp.count.Known = imp.count.Found - len(fresh)
}

// recordComplete lets the next run skip the folder while its STATUS stays the same. It does nothing
// if a message is missing.
func (imp *folderImport) recordComplete() error {
	if imp.missing {
		return nil
	}
	if err := imp.State.settle(imp.record); err != nil {
		return err
	}
	if s := imp.folder.status; s != nil && s.UIDValidity == imp.record.validity {
		return imp.State.saveMark(imp.record, imp.markOf(s))
	}
	return nil
}

func (imp *folderImport) markOf(s *imapclient.StatusData) mark {
	return mark{Messages: s.Messages, UIDNext: s.UIDNext, Unseen: s.Unseen, ModSeq: s.HighestModSeq}
}

// unchanged reports whether the folder has the same STATUS as at its last complete import.
func (imp *folderImport) unchanged() bool {
	s := imp.folder.status
	if s == nil || s.UIDValidity == 0 {
		return false
	}
	r := imp.recordOf(s.UIDValidity)
	if r == nil || r.server != imp.Server.Dialer.Addr || r.mark == nil || *r.mark != imp.markOf(s) {
		return false
	}
	if s.HighestModSeq == 0 && !imp.Options.Quick { // such a STATUS does not show changed flags
		return false
	}
	if imp.Options.Expunge && len(r.messages) > int(s.Messages) {
		return false // an earlier run without Expunge has kept messages that were deleted on the remote server
	}
	imp.record = r
	return true
}

// withFolder calls f with a connection on which the folder is selected. Like connection.run, it
// repeats a call that failed temporarily.
func (imp *folderImport) withFolder(ctx context.Context, f func(*imapclient.Conn) error) error {
	return imp.connection.run(ctx, fewAttempts, func(c *imapclient.Conn) error {
		if err := imp.examine(ctx, c); err != nil {
			return err
		}
		return f(c)
	})
}

func (imp *folderImport) examine(ctx context.Context, c *imapclient.Conn) error {
	if imp.selected.Mailbox != "" && c.Selected().Name == imp.folder.name {
		return nil
	}
	s := imapclient.Select{Mailbox: imp.folder.name, ReadOnly: true, CondStore: condstore(c)}
	if err := c.Do(ctx, &s); err != nil {
		return err
	}
	if s.NoUIDValidity {
		s.UIDValidity = 0 // the UIDs may not last, so messages are recognised by their content
	}
	if imp.selected.Mailbox == "" {
		imp.selected = s
	} else if imp.selected.UIDValidity != s.UIDValidity {
		return errRenumbered
	}
	return nil
}

// recordOf returns the folder's record with this UIDVALIDITY, or nil.
func (imp *folderImport) recordOf(validity uint32) *record {
	r := imp.State.record(imp.folder.name, validity)
	if r == nil || !imp.Options.Exact {
		return r
	}
	info, found := imp.boxOf(r)
	if !found { // no user has deleted it, so its messages are needed again
		return nil
	}
	if info.UIDValidity == validity && slices.ContainsFunc(r.messages, pair.renumbered) {
		r.mark = nil // checkOrder must see whether the source still has the message
	}
	return r
}

// findRecords finds the records of earlier runs for the folder.
func (imp *folderImport) findRecords() {
	imp.record, imp.former = nil, nil
	if imp.selected.UIDValidity != 0 && !imp.selected.UIDNotSticky {
		imp.record = imp.recordOf(imp.selected.UIDValidity)
	}
	if imp.record == nil || !imp.record.settled {
		imp.former = imp.State.latest(imp.folder.name, imp.record)
	}
	imp.before = 0
	if imp.record != nil && imp.record.mark != nil {
		imp.before = imp.record.mark.Messages
	}
}

// open finds or creates the local mailbox and the record for it.
func (imp *folderImport) open(ctx context.Context) error {
	info, err := imp.mailbox(ctx)
	if err != nil {
		return err
	}
	imp.next = max(info.Counts.UIDNext, 1)
	if err := imp.remember(info.ID); err != nil {
		return err
	}
	if err := imp.adopt(ctx, &info); err != nil {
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

// remember makes v.record the record for the given local mailbox. If there is no such record, it
// creates one.
func (imp *folderImport) remember(box mailbox.ID) (err error) {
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

// adopt gives the mailbox the remote UIDVALIDITY, if it never had a message. So clients need not
// download their mail again.
func (imp *folderImport) adopt(ctx context.Context, info *mailstore.Info) error {
	validity := imp.selected.UIDValidity
	imp.keepUIDs = validity != 0 && validity == info.UIDValidity
	if imp.keepUIDs || validity == 0 || imp.next > 1 || imp.selected.UIDNotSticky {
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
		if !imp.keepUIDs || imp.missing || imp.next >= next {
			return nil
		}
		return imp.Store.AdoptUIDs(ctx, imp.record.box, imp.selected.UIDValidity, next)
	}
	enoughLeft := imp.next >= next+reserve/2
	nearOverflow := next > math.MaxUint32-2*reserve
	if !imp.keepUIDs || enoughLeft || nearOverflow {
		return nil
	}
	return imp.Store.AdoptUIDs(ctx, imp.record.box, imp.selected.UIDValidity, next+reserve)
}
