package imapimport

import (
	"context"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// A delta is a change of a message's flags.
type delta struct{ add, remove mailbox.Flags }

func deltaOf(from, to mailbox.Flags) delta {
	return delta{add: to.Without(from), remove: from.Without(to)}
}

// deltas maps each change of flags to the local messages that need it.
type deltas map[delta]imap.UIDSet

func (d deltas) need(uid imap.UID, change delta) {
	if uid == 0 || change == (delta{}) {
		return
	}
	set := d[change]
	set.AddNum(uid)
	d[change] = set
}

func (imp *folderImport) apply(ctx context.Context, d deltas) error {
	for change, uids := range d {
		for some := range uidset.Chunks(uids, mailstore.ChunkSize) {
			err := imp.Store.ChangeFlags(ctx, imp.record.box, some, change.add, change.remove)
			if isRefusal(err) {
				const format = "the flags of %d messages could not be changed (flags to add: %s): %v"
				imp.warnIncomplete(format, uidset.Count(some), change.add.Append(nil), err)
				if err := imp.State.saveCompared(imp.record, 0); err != nil {
					return err
				}
				continue
			}
			if err != nil {
				return err
			}
			imp.result.Flagged += int(uidset.Count(some))
		}
	}
	return nil
}

// mergeFlags applies the remote changes of flags since the last run. It keeps local changes of other
// flags.
func (imp *folderImport) mergeFlags(ctx context.Context, changed []imapclient.Row) error {
	need := deltas{}
	var pairs []pair
	for _, row := range changed {
		p, _ := imp.record.find(row.UID)
		need.need(p.here, deltaOf(p.flags, row.Flags))
		pairs = append(pairs, p.withFlags(row.Flags))
	}
	if err := imp.apply(ctx, need); err != nil {
		return err
	}
	return imp.State.saveMessages(imp.record, pairs)
}

// expunge deletes local messages that were deleted on the remote server, if Options.Expunge is set.
func (imp *folderImport) expunge(ctx context.Context) error {
	if !imp.Options.Expunge || imp.record == nil || len(imp.record.messages) == 0 {
		return nil
	}
	visible := imapclient.Search{}
	if imp.selected.Exists > 0 {
		err := imp.withFolder(ctx, func(c *imapclient.Conn) error {
			visible = imapclient.Search{Key: imapwire.SearchAnd{}}
			return c.Do(ctx, &visible)
		})
		if err != nil {
			return err
		}
	}
	if visible.Truncated {
		imp.warnIncomplete("the folder has too many messages to find out which ones were deleted on the old server")
		return nil
	}
	status := imp.folder.status
	countsMessages := imp.selected.Exists > 0 || status != nil && status.Messages > 0
	if countsMessages && len(visible.UIDs) == 0 {
		imp.warnIncomplete("the server's message counts contradict each other: no messages are deleted here")
		return nil
	}
	deleted, doubtful := deletedOf(imp.record, visible.UIDs, imp.lastCount)
	if n := uidset.Count(doubtful); n > 0 {
		const format = "%s: the old server no longer shows %d of the imported messages. " +
			"They stay here, because some servers show only the newest messages of a folder"
		imp.warn(format, imp.folder.name, n)
	}
	return imp.remove(ctx, imp.record, deleted)
}

// remove deletes the imported messages of a folder that have these remote UIDs.
func (imp *accountImport) remove(ctx context.Context, r *record, there imap.UIDSet) error {
	here := r.here(there)
	if imp.Options.DryRun {
		imp.result.Removed += int(uidset.Count(here))
		return nil
	}
	for some := range uidset.Chunks(here, mailstore.ChunkSize) {
		if err := imp.Store.Remove(ctx, r.box, some); err != nil {
			return err
		}
		imp.result.Removed += int(uidset.Count(some))
	}
	if len(there) == 0 {
		return nil
	}
	return imp.State.dropMessages(r, there)
}

// forget deletes the imported messages of folders that were deleted on the remote server, if
// Options.Expunge is set. A busy server may leave a folder out of its LIST response. So forget asks
// the server about each missing folder.
func (imp *accountImport) forget(ctx context.Context) error {
	if imp.Options.Expunge && !imp.inbox {
		imp.warn("INBOX cannot be read, so the login may lack rights on the old server: folders that are missing there stay here")
		return nil
	}
	for _, r := range imp.State.records {
		if !imp.Options.Expunge || len(r.messages) == 0 || imp.listed[r.name] || r != imp.State.latest(r.name, nil) {
			continue
		}
		if _, found := imp.boxOf(r); !found {
			continue // the user has deleted the local mailbox too
		}
		if r.server != imp.Server.Dialer.Addr {
			imp.warn("%s was imported from %s and is not on this server: its messages stay here", r.name, r.server)
			continue
		}
		if imp.connection.c.Caps().Has(capGmail) {
			imp.warn("%s is no longer listed: its messages stay here, because users of Gmail can hide labels from IMAP", r.name)
			continue
		}
		var s imapclient.Status
		err := imp.connection.run(ctx, fewAttempts, func(c *imapclient.Conn) error {
			s = imapclient.Status{Mailbox: r.name, Items: imapclient.StatusMessages}
			err := c.Do(ctx, &s)
			if c.Err() != nil { // a refusal is in s.Err
				return err
			}
			return nil
		})
		if err != nil {
			return err
		}
		if imapclient.CodeOf(s.Err) != imap.ResponseCodeNonExistent {
			imp.warn("%s is no longer listed but may still exist: its messages stay here", r.name)
			continue
		}
		imp.warn("%s was deleted on the old server: its messages are deleted here too", r.name)
		if err := imp.remove(ctx, r, everything); err != nil {
			return err
		}
	}
	return nil
}
