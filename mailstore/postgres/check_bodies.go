package postgres

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/starling-mail/starling/blob"
	"github.com/starling-mail/starling/internal/records"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/mailstore/incoming"
	"github.com/starling-mail/starling/message"
)

// deepStep is how many bodies a deep check reads at once: each may have up to 1 MiB.
const deepStep = 50

// A described is a row of the table bodies.
type described struct {
	acct, num int64
	empty     bool // it has neither data nor a blob
	incoming.Stored
}

func (d *described) String() string {
	return fmt.Sprintf("account number %d: %s", d.acct, bodyName(d.num))
}

// sizes compares the size of each message with the structure of its body.
func (c *checker) sizes() error {
	const sql = `SELECT m.account, m.box, m.uid, m.size, b.structure FROM
		(SELECT * FROM messages WHERE (account, box, uid) > ($1, $2, $3) ORDER BY account, box, uid LIMIT $4) AS m
		LEFT JOIN bodies b ON b.account = m.account AND b.body = m.body ORDER BY m.account, m.box, m.uid`
	type sized struct {
		acct, num, uid, size int64
		structure            []byte
	}
	return eachRow(c, sql, 3, checkStep, func(s *sized) []any { return []any{&s.acct, &s.num, &s.uid, &s.size, &s.structure} }, func(s *sized) error {
		if m, err := message.Decode(s.structure); err == nil && m.Size != s.size {
			c.found(false, "account number %d: message %d:%d: its size is %d, its structure says %d", s.acct, s.num, s.uid, s.size, m.Size)
		}
		return nil
	})
}

// contents checks the structure of each body. A deep check also reads the bytes, whose hash must be
// the EMAILID.
func (c *checker) contents() error { return c.bodies(c.content) }

// bodies calls f for each body. The data of bodies without a blob are read only in a deep check.
func (c *checker) bodies(f func(*described) error) error {
	data, step := `CASE WHEN blob IS NOT NULL THEN data END`, checkStep
	if c.deep {
		data, step = `data`, deepStep
	}
	sql := `SELECT account, body, encoding, email_id, structure, blob, data IS NULL AND blob IS NULL, ` + data + `
		FROM bodies WHERE (account, body) > ($1, $2) ORDER BY account, body LIMIT $3`
	return eachRow(c, sql, 2, step, func(d *described) []any {
		return []any{&d.acct, &d.num, &d.Encoding, &d.EmailID, &d.Structure, records.ID(d.Blob[:]), &d.empty, &d.Data}
	}, f)
}

// content checks the structure of one body, and in a deep check its bytes.
func (c *checker) content(d *described) error {
	if d.empty {
		c.found(true, "%s has no bytes", d)
	}
	fault, err := c.s.codec.Verify(c.ctx, c.s.blobs, &d.Stored, c.deep && !d.empty)
	switch {
	case mailbox.KindOf(err) == mailbox.NonExistent: // blobs reports this
		return nil
	case err != nil:
		return err
	case fault != "" && d.Blob != blob.ID{}:
		c.found(true, "%s: %s; blob %s", d, fault, d.Blob)
	case fault != "":
		c.found(true, "%s: %s", d, fault)
	}
	return nil
}

// blobs compares the blob store with the bodies in the database. Nodes may store and delete blobs
// meanwhile, so missing blobs are looked up a second time.
func (c *checker) blobs() error {
	there, err := c.listed()
	if err != nil {
		return err
	}
	var previous blob.ID // several bodies may have the same blob
	columns := func(id *blob.ID) []any { return []any{records.ID(id[:])} }
	return eachRow(c, `SELECT blob FROM bodies WHERE blob > $1 ORDER BY blob LIMIT $2`, 1, checkStep, columns, func(id *blob.ID) error {
		if _, ok := slices.BinarySearch(there, short(*id)); ok || *id == previous {
			return nil
		}
		previous = *id
		return c.missing(*id)
	})
}

// short shortens a blob's name to save memory. Names are random, so two blobs are unlikely to get
// the same short name.
func short(id blob.ID) uint64 { return binary.BigEndian.Uint64(id[:]) }

// listed returns the short names of all blobs in the blob store, sorted. It reports blobs of the
// wrong size, blobs that are marked for deletion although a message needs them, and old blobs that
// no message needs.
func (c *checker) listed() (there []uint64, err error) {
	before := time.Now().Add(-c.s.o.OrphanAge - orphansEvery)
	var page []blob.Info
	for info, err := range c.s.blobs.List(c.ctx) {
		if err != nil {
			return nil, err
		}
		there = append(there, short(info.ID))
		if info.ID == blob.ID(c.s.system) || info.ID == c.s.ownerID() || c.s.receiver.Pending(info.ID) {
			continue
		}
		if page = append(page, info); len(page) == checkStep {
			if err := c.owned(page, before); err != nil {
				return nil, err
			}
			page = page[:0]
		}
	}
	slices.Sort(there)
	return there, c.owned(page, before)
}

// owned compares some blobs with the bodies that refer to them.
func (c *checker) owned(page []blob.Info, before time.Time) error {
	ids := make([][]byte, len(page))
	for i := range page {
		ids[i] = page[i].ID[:]
	}
	type owner struct {
		incoming.Stored
		dead, doomed bool
	}
	owners := make(map[blob.ID]owner)
	if err := c.read(stmt{SQL: `SELECT u.blob, b.structure, coalesce(b.encoding, 0), b.data, d.blob IS NOT NULL, coalesce(d.state > 0, false)
		FROM unnest($1::bytea[]) AS u(blob) LEFT JOIN dead_blobs d ON d.blob = u.blob
		LEFT JOIN LATERAL (SELECT * FROM bodies WHERE blob = u.blob LIMIT 1) AS b ON true`, Args: []any{ids}, Scan: func(r records.Row) error {
		var id []byte
		var o owner
		err := r.Scan(&id, &o.Structure, &o.Encoding, &o.Data, &o.dead, &o.doomed)
		owners[blob.ID(id)] = o
		return err
	}}); err != nil {
		return err
	}
	for _, b := range page {
		switch o := owners[b.ID]; {
		case o.Structure != nil && o.doomed:
			c.found(true, "blob %s is marked for deletion, but a message needs it", b.ID)
		case o.Structure != nil:
			if m, err := message.Decode(o.Structure); err == nil && o.BlobSize(m.Size) != b.Size {
				c.found(true, "blob %s has %d bytes, its body says %d", b.ID, b.Size, o.BlobSize(m.Size))
			}
		case !o.dead && b.Modified.Before(before):
			c.found(false, "blob %s of %d bytes has no message", b.ID, b.Size)
		}
	}
	return nil
}

// missing reports a blob that a body refers to, if it really does not exist.
func (c *checker) missing(id blob.ID) error {
	b, err := c.s.blobs.Open(c.ctx, id)
	if err == nil {
		return b.Close()
	}
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return err
	}
	return c.read(stmt{SQL: `SELECT account, body FROM bodies WHERE blob = $1`, Args: []any{id[:]}, Scan: func(r records.Row) error {
		d := new(described)
		err := r.Scan(&d.acct, &d.num)
		c.found(true, "%s: its blob %s is missing", d, id)
		return err
	}})
}
