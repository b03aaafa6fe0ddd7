package remote

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
	"github.com/starling-mail/starling/transfer"
)

// A folderImport imports one folder.
type folderImport struct {
	*accountImport
	folder *folder
	target target
	count  transfer.Count

	selected  conn.Select // the first response to EXAMINE
	rows      []conn.Row  // the listed messages, in the order of their UIDs
	record    *record     // nil: a dry run of a folder that was never imported
	former    *record     // record of an earlier UIDVALIDITY, which may have the same messages
	before    uint32      // number of messages that the folder had in the last complete run, or 0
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

func (v *folderImport) doubt(format string, args ...any) {
	v.count.Doubts++
	v.missing = true
	v.warn("%s: %s", v.folder.name, fmt.Sprintf(format, args...))
}

// run imports the folder: it lists the messages on the server, and then applies the differences.
func (v *folderImport) run(ctx context.Context) error {
	if v.unchanged() {
		v.untouched = true
		v.count.Found, v.count.Known = int(v.folder.status.Messages), int(v.folder.status.Messages)
		if err := v.raiseUnchanged(ctx); err != nil {
			return err
		}
		return v.overwrite(ctx)
	}
	if err := v.listMessages(ctx); err != nil {
		return err
	}
	fresh, changed := v.classify(v.rows)
	v.countFound(fresh)
	if v.folder.has(imap.MailboxAttrAll) && !v.Options.Exact {
		var err error
		fresh, err = v.unlabelled(ctx, fresh)
		if err != nil {
			return err
		}
	}
	if v.Options.DryRun {
		for range fresh {
			v.count.Skip("dry run", true)
		}
		v.result.Flagged += len(changed)
		return v.expunge(ctx)
	}
	if err := v.open(ctx); err != nil {
		return err
	}
	if err := v.merge(ctx, changed); err != nil {
		return err
	}
	if err := v.importNew(ctx, fresh); err != nil {
		return err
	}
	if err := v.expunge(ctx); err != nil {
		return err
	}
	if err := v.overwrite(ctx); err != nil {
		return err
	}
	if err := v.reserveUIDs(ctx); err != nil {
		return err
	}
	return v.recordComplete()
}

// listMessages sets v.rows to the messages that have changed since the last run, or to all
// messages.
func (v *folderImport) listMessages(ctx context.Context) error {
	var rows []conn.Row
	var since mailbox.ModSeq
	err := v.withFolder(ctx, func(c *conn.Conn) (err error) {
		v.findRecords()
		since = v.since(c)
		rows, err = v.fetchRows(ctx, c, since)
		if err == nil && since > 0 && v.missesMessages(rows) {
			since = 0
			rows, err = v.fetchRows(ctx, c, since)
		}
		if err != nil {
			return err
		}
		return v.verify(ctx, c, rows)
	})
	if err != nil {
		return err
	}
	v.rows = rows
	counted := v.selected.Exists
	if s := v.folder.status; s != nil && counted == 0 {
		counted = s.Messages
	}
	if since == 0 && len(rows) < int(counted) {
		v.doubt("the server counts %d messages but lists only %d", counted, len(rows))
	}
	v.partial = v.missing
	return nil
}

// countFound counts the folder's messages, and those of them that earlier runs have imported.
func (v *folderImport) countFound(fresh []imap.UID) {
	v.count.Found = int(v.selected.Exists)
	for _, uid := range fresh {
		if v.selected.UIDNext != 0 && uid >= v.selected.UIDNext {
			v.count.Found++ // arrived after EXAMINE
		}
	}
	v.count.Found = max(v.count.Found, len(fresh))
	v.count.Known = v.count.Found - len(fresh)
}

// recordComplete lets the next run skip the folder while its STATUS stays the same. It does nothing
// if a message is missing.
func (v *folderImport) recordComplete() error {
	if v.missing {
		return nil
	}
	if err := v.State.settle(v.record); err != nil {
		return err
	}
	if s := v.folder.status; s != nil && s.UIDValidity == v.record.validity {
		return v.State.saveMark(v.record, v.markOf(s))
	}
	return nil
}

func (v *folderImport) markOf(s *conn.StatusData) mark {
	return mark{Messages: s.Messages, UIDNext: s.UIDNext, Unseen: s.Unseen, ModSeq: s.HighestModSeq}
}

// unchanged reports whether the folder has the same STATUS as at its last complete import.
func (v *folderImport) unchanged() bool {
	s := v.folder.status
	if s == nil || s.UIDValidity == 0 {
		return false
	}
	r := v.recordOf(s.UIDValidity)
	if r == nil || r.server != v.Server.Dialer.Addr || r.mark == nil || *r.mark != v.markOf(s) {
		return false
	}
	if s.HighestModSeq == 0 && !v.Options.Quick { // such a STATUS does not show changed flags
		return false
	}
	if v.Options.Expunge && len(r.messages) > int(s.Messages) {
		return false // an earlier run without Expunge has kept messages that were deleted on the remote server
	}
	v.record = r
	return true
}

// withFolder calls f with a connection on which the folder is selected. Like connection.run, it
// repeats a call that failed temporarily.
func (v *folderImport) withFolder(ctx context.Context, f func(*conn.Conn) error) error {
	return v.connection.run(ctx, fewAttempts, func(c *conn.Conn) error {
		if err := v.examine(ctx, c); err != nil {
			return err
		}
		return f(c)
	})
}

func (v *folderImport) examine(ctx context.Context, c *conn.Conn) error {
	if v.selected.Mailbox != "" && c.Selected().Name == v.folder.name {
		return nil
	}
	s := conn.Select{Mailbox: v.folder.name, ReadOnly: true, CondStore: condstore(c)}
	if err := c.Do(ctx, &s); err != nil {
		return err
	}
	if s.NoUIDValidity {
		s.UIDValidity = 0 // the UIDs may not last, so messages are recognised by their content
	}
	if v.selected.Mailbox == "" {
		v.selected = s
	} else if v.selected.UIDValidity != s.UIDValidity {
		return errRenumbered
	}
	return nil
}

// recordOf returns the folder's record with this UIDVALIDITY, or nil.
func (v *folderImport) recordOf(validity uint32) *record {
	r := v.State.record(v.folder.name, validity)
	if r == nil || !v.Options.Exact {
		return r
	}
	info, found := v.boxOf(r)
	if !found { // no user has deleted it, so its messages are needed again
		return nil
	}
	if info.UIDValidity == validity && slices.ContainsFunc(r.messages, pair.renumbered) {
		r.mark = nil // checkOrder must see whether the source still has the message
	}
	return r
}

// findRecords finds the records of earlier runs for the folder.
func (v *folderImport) findRecords() {
	v.record, v.former = nil, nil
	if v.selected.UIDValidity != 0 && !v.selected.UIDNotSticky {
		v.record = v.recordOf(v.selected.UIDValidity)
	}
	if v.record == nil || !v.record.settled {
		v.former = v.State.latest(v.folder.name, v.record)
	}
	v.before = 0
	if v.record != nil && v.record.mark != nil {
		v.before = v.record.mark.Messages
	}
}

// open finds or creates the local mailbox and the record for it.
func (v *folderImport) open(ctx context.Context) error {
	info, err := v.mailbox(ctx)
	if err != nil {
		return err
	}
	v.next = max(info.Counts.UIDNext, 1)
	if err := v.remember(info.ID); err != nil {
		return err
	}
	if err := v.adopt(ctx, &info); err != nil {
		return err
	}
	if v.keepUIDs {
		if err := v.raiseModSeq(ctx, info, v.selected.HighestModSeq); err != nil {
			return err
		}
	}
	if v.Options.Exact {
		return nil
	}
	if !v.folder.subscribed || v.record.subscribed {
		return nil // an earlier run has subscribed to the mailbox; since then the user decides
	}
	if err := v.Store.Subscribe(ctx, v.target.name); err != nil {
		return err
	}
	v.record.subscribed = true
	return v.State.note(v.record, stateLine{Subscribed: true})
}

// mailbox finds or creates the local mailbox.
func (v *folderImport) mailbox(ctx context.Context) (info mailstore.Info, err error) {
	i := slices.IndexFunc(v.boxes, func(b mailstore.Info) bool { return b.Name == v.target.name && !b.ID.IsZero() })
	if i >= 0 {
		return v.boxes[i], nil
	}
	if len(v.target.use) > 0 {
		info, err = v.Store.CreateFor(ctx, v.target.name, v.target.use)
	} else {
		info, err = v.Store.Create(ctx, v.target.name)
	}
	if err == nil {
		v.boxes = append(v.boxes, info) // needed if the import tries the folder again
	}
	return info, err
}

// remember makes v.record the record for the given local mailbox. If there is no such record, it
// creates one.
func (v *folderImport) remember(box mailbox.ID) (err error) {
	server := v.Server.Dialer.Addr
	old := v.record
	if old != nil && old.box == box {
		if old.server == server {
			return nil
		}
		old.server = server
		return v.State.note(old, stateLine{Server: server})
	}
	v.record, err = v.State.begin(v.folder.name, v.selected.UIDValidity, server, box)
	if err != nil || old == nil {
		return err
	}
	// The user has deleted the local mailbox of the earlier runs. Do not import its messages again.
	deleted := slices.Clone(old.messages)
	for i := range deleted {
		deleted[i].here = 0
	}
	return v.State.saveMessages(v.record, deleted)
}

// adopt gives the mailbox the remote UIDVALIDITY, if it never had a message. So clients need not
// download their mail again.
func (v *folderImport) adopt(ctx context.Context, info *mailstore.Info) error {
	validity := v.selected.UIDValidity
	v.keepUIDs = validity != 0 && validity == info.UIDValidity
	if v.keepUIDs || validity == 0 || v.next > 1 || v.selected.UIDNotSticky {
		return nil
	}
	err := v.Store.AdoptUIDs(ctx, info.ID, validity, 1)
	if mailbox.KindOf(err) == mailbox.Cannot {
		return nil
	}
	v.keepUIDs = err == nil
	return err
}

// raiseModSeq keeps the mod-sequences of a mailbox with the remote UIDVALIDITY above the remote ones.
func (v *folderImport) raiseModSeq(ctx context.Context, info mailstore.Info, remote mailbox.ModSeq) error {
	err := transfer.RaiseModSeq(ctx, v.Store, info, remote)
	if mailbox.KindOf(err) == mailbox.Cannot {
		v.warn("%s: clients may miss changes until they download the mailbox again: %v", v.folder.name, err)
		return nil
	}
	return err
}

// raiseUnchanged is raiseModSeq for an unchanged folder, which an earlier version may have imported.
func (v *folderImport) raiseUnchanged(ctx context.Context) error {
	info, found := v.boxOf(v.record)
	if !found || info.UIDValidity != v.record.validity || v.Options.DryRun {
		return nil
	}
	return v.raiseModSeq(ctx, info, v.folder.status.HighestModSeq)
}

// reserve is the number of UIDs that stay free above the remote UIDs. Until the last run, people
// still use the remote server, and their clients see new messages with new UIDs there. Local mail
// that arrives during this time must not get the same UIDs. As a consequence, messages that later
// runs import get new UIDs.
const reserve = 100_000

// reserveUIDs raises the local UIDNEXT, so that it is higher than all UIDs that clients may know
// from the remote server.
func (v *folderImport) reserveUIDs(ctx context.Context) error {
	next := v.selected.UIDNext
	if n := len(v.record.messages); n > 0 { // Courier does not report UIDNEXT
		next = max(next, v.record.messages[n-1].there+1)
	}
	if v.Options.Exact {
		if !v.keepUIDs || v.missing || v.next >= next {
			return nil
		}
		return v.Store.AdoptUIDs(ctx, v.record.box, v.selected.UIDValidity, next)
	}
	enoughLeft := v.next >= next+reserve/2
	nearOverflow := next > math.MaxUint32-2*reserve
	if !v.keepUIDs || enoughLeft || nearOverflow {
		return nil
	}
	return v.Store.AdoptUIDs(ctx, v.record.box, v.selected.UIDValidity, next+reserve)
}
