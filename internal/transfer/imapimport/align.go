package imapimport

import (
	"context"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// maxSet is the largest length of the UID set in one command, in octets. Servers need not accept
// command lines over 8,192 octets.
const maxSet = 4000

// align finds messages that already exist locally with the same UID as on the remote server, so
// that they need not be downloaded. Such messages exist if the State was lost or a run was
// killed, or if the files of the remote server were imported first. align returns the UIDs of all
// other messages.
func (imp *folderImport) align(ctx context.Context, fresh []imap.UID) ([]imap.UID, error) {
	if imp.record.settled && !imp.Options.Exact || !imp.keepUIDs || len(fresh) == 0 || fresh[0] >= imp.localUIDNext {
		return fresh, nil
	}
	known := imp.record.here(everything)
	here := map[imap.UID]transfer.Row{}
	var ask imap.UIDSet
	for row, err := range imp.Store.Rows(ctx, imp.record.box, fresh[0]) {
		if err != nil {
			return nil, err
		}
		if _, ok := slices.BinarySearch(fresh, row.UID); ok && !known.Contains(row.UID) {
			here[row.UID] = row
			ask.AddNum(row.UID)
		}
	}
	for some := range imapclient.Pieces(ask, maxSet) {
		var found []pair
		err := imp.withFolder(ctx, func(c *imapclient.Conn) (err error) {
			found, err = same(ctx, c, some, here)
			return err
		})
		if err != nil {
			return nil, err
		}
		if err := imp.join(ctx, found, here); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(fresh, func(uid imap.UID) bool {
		_, ok := imp.record.find(uid)
		return ok
	}), nil
}

// same returns the messages that have the same size and date on both servers.
func same(ctx context.Context, c *imapclient.Conn, uids imap.UIDSet, here map[imap.UID]transfer.Row) (found []pair, err error) {
	m := c.Fetch(ctx, imapclient.Fetch{UIDs: uids, Items: "UID FLAGS RFC822.SIZE INTERNALDATE"})
	for m.Next() {
		var p pair
		var size, received int64
		for i := m.Item(); i != nil; i = m.Item() {
			switch i.Name {
			case "UID":
				p.there = imap.UID(i.Number)
			case "FLAGS":
				p.flags = i.Flags
			case "RFC822.SIZE":
				size = i.Number
			case "INTERNALDATE":
				received = i.Time.Unix()
			}
		}
		if row, ok := here[p.there]; ok && row.Size == size && row.Received.Unix() == received {
			p.here = p.there
			found = append(found, p)
		}
	}
	return found, m.Close()
}

// join records messages that exist on both servers, and adds the missing flags to the local
// messages.
func (imp *folderImport) join(ctx context.Context, found []pair, here map[imap.UID]transfer.Row) error {
	need := deltas{}
	pairs := make([]pair, 0, len(found))
	for _, p := range found {
		var err error
		p.print, err = imp.printHere(ctx, p.here)
		if mailbox.KindOf(err) == mailbox.Expunged {
			continue
		} else if err != nil {
			return err
		}
		need.need(p.here, match{flags: here[p.here].Flags}.change(p.flags))
		pairs = append(pairs, p)
	}
	if err := imp.apply(ctx, need); err != nil {
		return err
	}
	imp.count.Known += len(pairs)
	if err := imp.State.saveCompared(imp.record, 0); err != nil { // they may have further flags
		return err
	}
	return imp.State.saveMessages(imp.record, pairs)
}
