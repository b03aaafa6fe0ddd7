package imapimport

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/uidset"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// everything is the UID set 1:*, which means all messages in a folder.
var everything = imap.UIDSet{{Start: 1, Stop: 0}}

var errTooMany = errors.New("the folder has too many messages to be held in memory")

// since returns the folder's mod-sequence at its last complete import. If this is unknown or the
// server does not support mod-sequences, it returns 0, and all messages are read.
func (imp *folderImport) since(c *imapclient.Conn) mailbox.ModSeq {
	if r := imp.record; r != nil && r.mark != nil && r.server == imp.Server.Dialer.Addr && condstore(c) && !imp.selected.NoModSeq {
		return r.mark.ModSeq
	}
	return 0
}

// missesMessages reports whether the folder has more messages than the recorded and the new ones
// together. In this case the server's mod-sequences are unreliable.
func (imp *folderImport) missesMessages(rows []imapclient.Row) bool {
	fresh, _ := imp.classify(rows)
	return len(imp.record.messages)+len(fresh) < int(imp.selected.Exists)
}

// fetchRows returns the UIDs and flags of all messages that have changed since the given
// mod-sequence, in ascending order of UID.
func (imp *folderImport) fetchRows(ctx context.Context, c *imapclient.Conn, since mailbox.ModSeq) ([]imapclient.Row, error) {
	if imp.selected.Exists == 0 && !imp.selected.NoExists {
		return nil, nil
	}
	m := c.Fetch(ctx, imapclient.Fetch{UIDs: everything, Items: "UID FLAGS", ChangedSince: since})
	var rows []imapclient.Row
	tooMany := false
	for m.Next() {
		row := m.Row()
		tooMany = tooMany || !m.Keep()
		if !tooMany && row.UID != 0 && row.HasFlags {
			rows = append(rows, row)
		}
	}
	err := m.Close()
	// One damaged message must not cost the others.
	partial := err != nil && since == 0 && len(rows) > 0 && err == m.Err && !imapclient.Transient(err) && !lost(err)
	if err != nil && !partial {
		return nil, err
	}
	if partial || m.Unreadable > 0 {
		imp.warnIncomplete("the server's list of messages is incomplete: %v", cmp.Or(err, errors.New("some responses are invalid")))
	}
	if tooMany {
		return nil, errTooMany
	}
	// If the server sends a message twice, use the last response.
	slices.Reverse(rows)
	slices.SortStableFunc(rows, func(a, b imapclient.Row) int { return cmp.Compare(a.UID, b.UID) })
	return slices.CompactFunc(rows, func(a, b imapclient.Row) bool { return a.UID == b.UID }), nil
}

// classify separates the new messages from the recorded ones whose flags have changed.
func (imp *folderImport) classify(rows []imapclient.Row) (fresh []imap.UID, changed []imapclient.Row) {
	for _, row := range rows {
		if imp.record == nil {
			fresh = append(fresh, row.UID)
			continue
		}
		p, recorded := imp.record.find(row.UID)
		if !recorded {
			fresh = append(fresh, row.UID)
		} else if p.flags != row.Flags {
			changed = append(changed, row)
		}
	}
	return fresh, changed
}

// sample is the number of messages that verify compares.
const sample = 3

// verify compares some messages with the State if the server's address has changed since the last
// run. Different servers with the same setup can have folders with the same name and UIDVALIDITY.
// So if the messages differ, this is another folder, and verify does not use the record.
func (imp *folderImport) verify(ctx context.Context, c *imapclient.Conn, rows []imapclient.Row) error {
	if imp.record == nil || imp.record.server == imp.Server.Dialer.Addr {
		return nil
	}
	var uids imap.UIDSet
	for _, row := range slices.Backward(rows) {
		if _, ok := imp.record.find(row.UID); ok {
			uids.AddNum(row.UID)
		}
		if uidset.Count(uids) == sample {
			break
		}
	}
	if len(uids) == 0 {
		if len(imp.record.messages) > 0 { // otherwise Expunge would delete the recorded messages
			imp.formerRecord, imp.record = imp.record, nil
		}
		return nil
	}
	other := false
	m := c.Fetch(ctx, imapclient.Fetch{UIDs: uids, Items: "UID BODY.PEEK[]"})
	for m.Next() {
		var uid imap.UID
		var is *fingerprint
		for i := m.Item(); i != nil; i = m.Item() {
			if i.Name == "UID" {
				uid = imap.UID(i.Number)
			} else if i.Body != nil {
				f, err := fingerprintOf(i.Body)
				if err != nil {
					break // Close returns the reason
				}
				is = &f
			}
		}
		if p, ok := imp.record.find(uid); ok && is != nil {
			other = other || p.print != *is
		}
	}
	if err := m.Close(); err != nil {
		return err
	}
	if other { // a wrong decision costs only a download
		imp.formerRecord, imp.record = imp.record, nil
	}
	return nil
}
