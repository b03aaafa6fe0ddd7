package postgres

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// deepStep is how many bodies a deep check reads at once: each may have up to 1 MiB.
const deepStep = 50

// A bodyKey names a body by the numbers of its account and of itself.
type bodyKey struct{ acct, num int64 }

// A bodyRow is a row of the table bodies.
type bodyRow struct {
	bodyKey
	empty  bool // it has neither data nor a blob
	doomed bool // maintenance will delete its blob
	incoming.Stored
}

func (d *bodyRow) String() string {
	return fmt.Sprintf("account number %d: %s", d.acct, bodyName(d.num))
}

// A damage is the fault of a body, and the blob that the body had then.
type damage struct {
	fault string
	blob  blob.ID
	// unreadable means that the blob store does not send the blob, which is probably intact.
	unreadable bool
}

// contents checks each body, and then reports each message with a damaged one. No index leads from a
// body to its messages. Nodes may delete bodies and blobs meanwhile: these have no message any more.
func (c *checker) contents() error {
	listed, err := c.listBlobs()
	if err != nil {
		return err
	}
	damaged := make(map[bodyKey]damage)
	if err := c.bodies(func(d *bodyRow) error {
		fault, err := c.fault(d, listed)
		if c.concernsOneBlob(c.ctx, err) {
			fault = fmt.Sprintf("its blob %s cannot be read: %v", d.Blob, err)
			damaged[d.bodyKey] = damage{fault: fault, blob: d.Blob, unreadable: true}
			return nil
		}
		if fault != "" {
			damaged[d.bodyKey] = damage{fault: fault, blob: d.Blob}
		}
		return err
	}); err != nil {
		return err
	}
	return c.messages(damaged)
}

// concernsOneBlob reports whether a blob could not be read although the blob store works. An outage ends
// the check instead, because it would list all messages.
func (c *checker) concernsOneBlob(ctx context.Context, err error) bool {
	if errors.Is(err, blob.ErrRefused) {
		return true
	}
	return mailbox.KindOf(err) == mailbox.Unavailable && c.s.readMarker(ctx) == nil
}

// messages reports the messages whose body is missing or damaged, or has another size.
func (c *checker) messages(damaged map[bodyKey]damage) error {
	const sql = `SELECT m.account, m.box, m.uid, m.size, m.body, b.body IS NULL, b.structure, b.blob,
			EXISTS (SELECT FROM dead_boxes d WHERE d.account = m.account AND d.box = m.box)
		FROM (SELECT * FROM messages WHERE (account, box, uid) > ($1, $2, $3) ORDER BY account, box, uid LIMIT $4) AS m
			LEFT JOIN bodies b ON b.account = m.account AND b.body = m.body
		ORDER BY m.account, m.box, m.uid`
	type row struct {
		bodyRow
		box, uid, size int64
		missing        bool
		dead           bool // its mailbox was deleted or moved to another shard, and maintenance will remove it
	}
	columns := func(r *row) []any {
		return []any{
			&r.acct, &r.box, &r.uid, &r.size, &r.num, &r.missing, &r.Structure, records.ID(r.Blob[:]), &r.dead,
		}
	}
	all := pagedQuery[row]{sql: sql, keys: 3, step: checkStep, columns: columns}
	return all.each(c, func(r *row) error {
		m, err := message.Decode(r.Structure)
		d, isDamaged := damaged[r.bodyKey]
		switch {
		case r.dead:
		case r.missing:
			c.lost("%s, UID %d: its body is missing", c.place(r.acct, r.box), r.uid)
		case d.unreadable && d.blob == r.Blob:
			c.found("%s, UID %d: %s", c.place(r.acct, r.box), r.uid, d.fault)
		case isDamaged && d.blob == r.Blob: // otherwise a change of the format has replaced the blob
			c.lost("%s, UID %d: %s", c.place(r.acct, r.box), r.uid, d.fault)
		case err == nil && m.Size != r.size:
			c.found("%s, UID %d: its size is %d, its structure says %d", c.place(r.acct, r.box), r.uid, r.size, m.Size)
		}
		return nil
	})
}

// place names the user and the mailbox of a message, as far as they are known.
func (c *checker) place(acct, box int64) string {
	user := fmt.Sprint("account number ", acct)
	name := fmt.Sprint("number ", box)
	deleted := false
	const (
		userQuery = `SELECT 'user ' || name FROM users WHERE account = $1`
		// The kept messages of a mailbox have its negative number as their box.
		mailboxQuery = `SELECT to_json(name)::text, box <> $2 FROM mailboxes
			WHERE account = $1 AND box = abs($2::bigint)
			UNION ALL SELECT to_json(name)::text, true FROM kept
			WHERE account = $1 AND box = $2 AND name IS NOT NULL`
	)
	_ = c.read( // the fault is reported also without names
		stmt{SQL: userQuery, Args: []any{acct}, Scan: records.Into(&user)},
		stmt{SQL: mailboxQuery, Args: []any{acct, box}, Scan: records.Into(&name, &deleted)},
	)
	if deleted {
		return user + ", deleted mail of mailbox " + name
	}
	return user + ", mailbox " + name
}

// bodies calls f for each body. The data of bodies without a blob are read only in a deep check.
func (c *checker) bodies(f func(*bodyRow) error) error {
	data, step := `CASE WHEN blob IS NOT NULL THEN data END`, checkStep
	if c.deep {
		data, step = `data`, deepStep
	}
	sql := `SELECT account, body, encoding, email_id, structure, blob, data IS NULL AND blob IS NULL,
		coalesce((SELECT state > 0 FROM dead_blobs d WHERE d.blob = b.blob), false), ` + data + `
		FROM bodies b WHERE (account, body) > ($1, $2) ORDER BY account, body LIMIT $3`
	columns := func(d *bodyRow) []any {
		return []any{
			&d.acct, &d.num, &d.Encoding, &d.EmailID, &d.Structure, records.ID(d.Blob[:]),
			&d.empty, &d.doomed, &d.Data,
		}
	}
	all := pagedQuery[bodyRow]{sql: sql, keys: 2, step: step, columns: columns}
	return all.each(c, f)
}

// fault returns the fault of a body, or "". listed is the result of listBlobs. The bytes,
// whose hash must be the EMAILID, are read in a deep check, and if the blob was not listed with the
// right size: it may also be newer than the list.
func (c *checker) fault(d *bodyRow, listed []uint64) (string, error) {
	if d.empty {
		return "it has no bytes", nil
	}
	whole := c.deep
	if m, err := message.Decode(d.Structure); err == nil && !d.Blob.IsZero() {
		_, found := slices.BinarySearch(listed, blobKey(d.Blob, d.BlobSize(m.Size)))
		whole = whole || !found
	}
	fault, err := c.s.codec.Verify(c.ctx, c.s.blobs, &d.Stored, whole)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent:
		return fmt.Sprintf("its blob %s is missing", d.Blob), nil
	case d.doomed:
		return fmt.Sprintf("its blob %s is marked for deletion", d.Blob), err
	case fault != "" && !d.Blob.IsZero():
		fault += "; blob " + d.Blob.String()
	}
	return fault, err
}

// blobKey combines a blob's name and size in one number, to save memory. Names are random, so two
// blobs are unlikely to get the same number.
func blobKey(id blob.ID, size int64) uint64 { return binary.BigEndian.Uint64(id[:]) + uint64(size) }

// listBlobs returns the results of blobKey for all readable blobs in the blob store, sorted. It reports
// old blobs that no message needs.
func (c *checker) listBlobs() (listed []uint64, err error) {
	// A blob without a message is no fault until maintenance should have found it.
	before := time.Now().Add(-c.s.o.OrphanAge - orphansEvery)
	if c.repair {
		if err := c.quarantine(); err != nil {
			return nil, err
		}
	}
	failed, err := c.probeBlobs()
	if err != nil {
		return nil, err
	}
	var page []blob.Info
	for info, err := range c.s.blobs.List(c.ctx) {
		if err != nil {
			return nil, err
		}
		if !failed[info.ID] {
			listed = append(listed, blobKey(info.ID, info.Size))
		}
		isMarker := info.ID == blob.ID(c.s.system) || info.ID == c.s.ownerID()
		if isMarker || c.s.receiver.Pending(info.ID) || !info.Modified.Before(before) {
			continue
		}
		page = append(page, info)
		if len(page) == checkStep {
			if err := c.orphans(page); err != nil {
				return nil, err
			}
			page = page[:0]
		}
	}
	slices.Sort(listed)
	return listed, c.orphans(page)
}

// probesAtOnce is the number of blobs that are probed at the same time.
const probesAtOnce = 32

// probeBlobs returns the blobs that the blob store lists, but has not sent. The check reads these again,
// so a passing error is no finding. A deep check needs no probes, because it reads all blobs anyway.
func (c *checker) probeBlobs() (map[blob.ID]bool, error) {
	prober, mayRefuse := c.s.o.Blobs.(blob.Prober)
	if !mayRefuse || c.deep {
		return nil, nil
	}
	var mu sync.Mutex // guards failed
	failed := make(map[blob.ID]bool)
	probes, ctx := errgroup.WithContext(c.ctx)
	probes.SetLimit(probesAtOnce)
	for info, err := range c.s.blobs.List(ctx) {
		if err != nil || ctx.Err() != nil {
			return nil, cmp.Or(probes.Wait(), err, ctx.Err())
		}
		probes.Go(func() error {
			err := prober.Probe(ctx, info.ID)
			switch {
			case c.concernsOneBlob(ctx, err):
				mu.Lock()
				defer mu.Unlock()
				failed[info.ID] = true
			case err != nil && mailbox.KindOf(err) != mailbox.NonExistent: // otherwise it was deleted meanwhile
				return fmt.Errorf("blob %s: %w", info.ID, err)
			}
			return nil
		})
	}
	return failed, probes.Wait()
}

// quarantine puts all orphans in quarantine, also if maintenance has found too many to do so.
func (c *checker) quarantine() error {
	survey, err := c.s.surveyBlobs(c.ctx)
	if err != nil {
		return err
	}
	before := c.ownerRecord()
	survey.Confirmed = true
	after, err := c.s.quarantine(c.ctx, survey)
	if after == nil {
		return err
	}
	for _, orphan := range survey.Orphans {
		if !before.Quarantined(orphan.ID) && after.Quarantined(orphan.ID) {
			c.report(cleanup.Finding(orphan, after))
		}
	}
	return nil
}

// ownerRecord returns the record of the blobs' owner, or an empty one if it cannot be read.
func (c *checker) ownerRecord() *cleanup.Record {
	r, _ := ownerBlob{c.s}.Load(c.ctx) // maintenance reports the error
	return cmp.Or(r, new(cleanup.Record))
}

// orphans reports the blobs that neither a body nor maintenance knows.
func (c *checker) orphans(page []blob.Info) error {
	ids := make([]blob.ID, len(page))
	for i := range page {
		ids[i] = page[i].ID
	}
	unknown, err := c.s.unknownBlobs(c.ctx, ids)
	if len(unknown) == 0 {
		return err
	}
	owner := c.ownerRecord()
	for _, info := range page {
		if slices.Contains(unknown, info.ID) && !owner.Quarantined(info.ID) {
			c.report(cleanup.Finding(info, owner))
		}
	}
	return err
}
