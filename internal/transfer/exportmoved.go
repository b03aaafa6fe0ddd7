package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// errStillMoving ends an export that may lack mail.
var errStillMoving = errors.New(`the export is incomplete, because mail was moved again and again: ` +
	`repeat it in an empty directory, if necessary after "imapd user lock"`)

// A messageKey has the properties that a message keeps when it is moved. Copies have the same key.
type messageKey struct {
	sum      string
	size     int64
	received int64
}

func keyOfRow(row Row) messageKey { return messageKey{row.Sum, row.Size, row.Received.Unix()} }

func uidNextOf(infos []mailstore.Info) map[mailbox.ID]imap.UID {
	next := make(map[mailbox.ID]imap.UID, len(infos))
	for _, info := range infos {
		next[info.ID] = info.Counts.UIDNext
	}
	return next
}

// Arrivals are the messages that have come into mailboxes since the last pass, and that the export lacks.
type arrivals struct {
	boxes []mailstore.Info // all of the account
	rows  map[mailbox.ID][]Row
	// incomplete means that a message which may have been one of them left before it was listed.
	incomplete bool
}

// addMoved is the second pass. It also writes new mail, which it cannot tell from moved mail.
func (ex *exporter) addMoved(ctx context.Context) error {
	found, err := ex.findArrivals(ctx)
	if err != nil {
		return err
	}
	ex.vanished = found.incomplete
	for _, info := range found.boxes {
		if err := ex.addArrivals(ctx, info, found); err != nil {
			return fmt.Errorf("%s: %w", info.Name, err)
		}
	}
	if !ex.vanished {
		return nil
	}
	return ex.checkDeleted(ctx, found)
}

// addArrivals writes the arrivals of one mailbox.
func (ex *exporter) addArrivals(ctx context.Context, info mailstore.Info, found arrivals) error {
	rows := found.rows[info.ID]
	if len(rows) == 0 {
		return nil
	}
	f, err := ex.folderFor(ctx, info, found.boxes)
	if err != nil {
		return err
	}
	return ex.fill(f, info, func(uids io.Writer) error {
		for _, row := range rows {
			if err := ex.add(ctx, f, info, row, uids); err != nil {
				return err
			}
		}
		return nil
	})
}

// folderFor returns the Maildir for one of the mailboxes all, which may be new. If it has taken the
// name of an exported mailbox, the two share a Maildir.
func (ex *exporter) folderFor(ctx context.Context, info mailstore.Info, all []mailstore.Info) (*exportedFolder, error) {
	if f := ex.folders[info.ID]; f != nil {
		return f, nil
	}
	for _, other := range ex.boxes {
		if other.Name == info.Name && !other.ID.IsZero() {
			return ex.folders[other.ID], nil
		}
	}
	ex.boxes = append(ex.boxes, info)
	ex.names[info.Name] = exportedNames(all)[info.Name]
	return ex.createFolder(ctx, info)
}

// checkDeleted returns errStillMoving unless the messages that the second pass has missed were deleted.
func (ex *exporter) checkDeleted(ctx context.Context, second arrivals) error {
	wanted := make(map[messageKey]bool)
	for _, rows := range second.rows {
		for _, row := range rows {
			wanted[keyOfRow(row)] = true
		}
	}
	now, err := ex.findArrivals(ctx)
	if err != nil {
		return err
	}
	if now.incomplete {
		return errStillMoving
	}
	for _, rows := range now.rows {
		for _, row := range rows {
			isNew := row.Received.After(ex.began) && row.Received.Before(time.Now())
			if wanted[keyOfRow(row)] || second.incomplete && !isNew {
				return errStillMoving
			}
		}
	}
	return nil
}

// findArrivals begins a pass. It counts the copies of each message in all mailboxes, so that a message
// which was moved after it was written is not written again.
func (ex *exporter) findArrivals(ctx context.Context) (arrivals, error) {
	boxes, err := ex.store.List(ctx)
	if err != nil {
		return arrivals{}, err
	}
	found := arrivals{boxes: boxes, rows: make(map[mailbox.ID][]Row)}
	copies := make(map[messageKey]int)
	for _, info := range boxes {
		if info.ID.IsZero() {
			continue
		}
		firstNew := max(ex.next[info.ID], 1)
		complete, err := ex.eachRow(ctx, info, func(row Row) {
			copies[keyOfRow(row)]++
			if row.UID >= firstNew {
				found.rows[info.ID] = append(found.rows[info.ID], row)
			}
		})
		hasArrivals := info.Counts.UIDNext > firstNew
		if mailbox.KindOf(err) == mailbox.Corrupt && !hasArrivals { // the first pass has reported it
			continue
		}
		if err != nil {
			return arrivals{}, fmt.Errorf("%s: %w", info.Name, err)
		}
		if hasArrivals && !complete {
			found.incomplete = true
		}
	}
	for _, info := range boxes {
		var lacking []Row
		for _, row := range found.rows[info.ID] {
			key := keyOfRow(row)
			if copies[key] > ex.written[key] {
				copies[key]--
				lacking = append(lacking, row)
			}
		}
		found.rows[info.ID] = lacking
	}
	ex.next = uidNextOf(boxes)
	return found, nil
}

// eachRow calls visit for the messages that a mailbox had at the time of info, and reports whether it
// still had all of them.
func (ex *exporter) eachRow(ctx context.Context, info mailstore.Info, visit func(Row)) (complete bool, err error) {
	listed := 0
	for row, err := range ex.store.Rows(ctx, info.ID, 1) {
		if ex.isDeleted(ctx, info.ID, err) {
			break
		}
		if err != nil {
			return false, err
		}
		if row.UID >= info.Counts.UIDNext {
			break
		}
		listed++
		visit(row)
	}
	return listed >= int(info.Counts.Messages), nil
}

// isDeleted reports whether err, from reading a mailbox, means that it was deleted while its account remains.
func (ex *exporter) isDeleted(ctx context.Context, box mailbox.ID, err error) bool {
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return false
	}
	boxes, err := ex.store.List(ctx)
	if err != nil || len(boxes) == 0 {
		return false
	}
	return !slices.ContainsFunc(boxes, func(info mailstore.Info) bool { return info.ID == box })
}
