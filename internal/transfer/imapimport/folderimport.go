package imapimport

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/emersion/go-imap/v2"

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

	// The folder on the remote server.
	selected    imapclient.Select // the first response to EXAMINE
	rows        []imapclient.Row  // the listed messages, in the order of their UIDs
	partialList bool              // rows does not have all messages
	skipped     bool              // the folder has not changed since the last run, so it is not opened

	// What earlier runs have imported.
	record       *record // nil: a dry run of a folder that was never imported
	formerRecord *record // of an earlier UIDVALIDITY, which may have the same messages
	lastCount    uint32  // messages in the folder at the last complete run, or 0

	// The local mailbox.
	keepUIDs     bool     // it has the remote UIDVALIDITY, so messages should get their remote UIDs
	localUIDNext imap.UID // a lower bound
	candidates   matches  // its messages that may be copies of remote ones
	incomplete   bool     // some message was not imported
	gap          *gap     // nil unless an import in order has left out a message
}

// errRenumbered means that the folder's UIDVALIDITY has changed during the import.
var errRenumbered = errors.New("the old server gave all messages in the folder new UIDs during the import: run the import again")

// warnIncomplete reports that the import of the folder may be missing something.
func (imp *folderImport) warnIncomplete(format string, args ...any) {
	imp.count.Doubts++
	imp.incomplete = true
	imp.warn("%s: %s", imp.folder.name, fmt.Sprintf(format, args...))
}

// run imports the folder: it lists the messages on the server, and then applies the differences.
func (imp *folderImport) run(ctx context.Context) error {
	if imp.unchanged() {
		imp.skipped = true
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
	if err := imp.openMailbox(ctx); err != nil {
		return err
	}
	if err := imp.mergeFlags(ctx, changed); err != nil {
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

// listMessages sets imp.rows to the messages that have changed since the last run, or to all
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
		imp.warnIncomplete("the server counts %d messages but lists only %d", counted, len(rows))
	}
	imp.partialList = imp.incomplete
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
	if imp.incomplete {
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
	imp.record, imp.formerRecord = nil, nil
	if imp.selected.UIDValidity != 0 && !imp.selected.UIDNotSticky {
		imp.record = imp.recordOf(imp.selected.UIDValidity)
	}
	if imp.record == nil || !imp.record.settled {
		imp.formerRecord = imp.State.latest(imp.folder.name, imp.record)
	}
	imp.lastCount = 0
	if imp.record != nil && imp.record.mark != nil {
		imp.lastCount = imp.record.mark.Messages
	}
}
