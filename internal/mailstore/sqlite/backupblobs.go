package sqlite

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// A neededBlob is a blob that a database needs, with one of the messages that are stored in it.
type neededBlob struct {
	id      blob.ID
	hash    []byte          // see blobHash
	message incoming.Stored // without its structure
	size    int64           // of the message; 0: unknown
	copied  bool            // the destination has a copy, which may be damaged
}

// eachNeededBlob calls do for each blob that the database needs.
func eachNeededBlob(c *sqlite3.Conn, do func(neededBlob) error) error {
	const query = `SELECT b.blob, ` + blobHash + `, b.encoding, b.data, c.email_id, c.structure
		FROM bodies b LEFT JOIN contents c ON c.body = b.body
		WHERE b.blob IS NOT NULL
		GROUP BY b.blob`
	return rows(c, query, func(r *sqlite3.Stmt) error {
		ref := neededBlob{id: firstID[blob.ID](r), hash: bytes.Clone(r.Bytes(1))}
		ref.message = incoming.Stored{
			Blob:     ref.id,
			Encoding: incoming.Encoding(r.Int(2)),
			Data:     bytes.Clone(r.Bytes(3)),
			EmailID:  bytes.Clone(r.Bytes(4)),
		}
		if m, err := message.Decode(r.Bytes(5)); err == nil {
			ref.size = m.Size
		}
		return do(ref)
	})
}

// sound reads the blob, and reports whether it has the message. The checksums of its frames alone
// would also accept the blob of another message.
func (ref *neededBlob) sound(ctx context.Context, codec *incoming.Codec, blobs blob.Store) (bool, error) {
	if ref.size == 0 {
		b, err := blobs.Open(ctx, ref.id)
		if err != nil {
			return false, err
		}
		defer b.Close()
		return soundBlob(codec, b, ref.hash)
	}
	hash := sha256.New()
	body, err := codec.Open(ctx, blobs, &ref.message, ref.size)
	if err == nil {
		defer body.Close()
		_, err = io.Copy(hash, io.NewSectionReader(body, 0, ref.size))
	}
	if mailbox.KindOf(err) == mailbox.Corrupt {
		return false, nil
	}
	return err == nil && bytes.HasPrefix(hash.Sum(nil), ref.message.EmailID), err
}

// A blobCopier copies blobs into a backup or out of it.
type blobCopier struct {
	from, to blob.Store
	codec    *incoming.Codec
}

// copy copies a blob and verifies the copy. If the original is missing, unreadable or damaged,
// fault says so; a damaged blob is still copied, because most of it is usually intact. An earlier
// copy is replaced only if it is damaged and the original is intact. An error concerns the
// destination or all blobs.
func (c blobCopier) copy(ctx context.Context, ref neededBlob) (written int64, fault string, err error) {
	if ref.copied {
		if c.isIntact(ctx, ref, c.to) {
			return 0, "", nil
		}
		if !c.isIntact(ctx, ref, c.from) {
			return 0, "is damaged", ctx.Err()
		}
	}
	written, err = blob.Copy(ctx, c.to, ref.id, c.from, ref.id)
	if unreadable, ok := errors.AsType[*blob.SourceError](err); ok && ctx.Err() == nil {
		if mailbox.KindOf(err) == mailbox.NonExistent {
			return 0, "is missing", nil
		}
		return 0, "cannot be read: " + unreadable.Error(), nil
	}
	if err != nil {
		return 0, "", err
	}
	sound, err := ref.sound(ctx, c.codec, c.to)
	if err != nil {
		return 0, "", err
	}
	if !sound {
		return written, "is damaged", nil
	}
	return written, "", nil
}

// isIntact reports whether a blob can be read, and has its message.
func (c blobCopier) isIntact(ctx context.Context, ref neededBlob, blobs blob.Store) bool {
	sound, err := ref.sound(ctx, c.codec, blobs)
	return err == nil && sound
}

// describeDamage adds the messages whose blobs have faults to damage, which may be nil. No index
// leads from a body to its messages, so it reads all messages once.
func describeDamage(c *sqlite3.Conn, faults map[blob.ID]string, damage *mailstore.Damage) *mailstore.Damage {
	const query = `SELECT b.blob, m.uid, m.box, x.name, u.name FROM messages m
		CROSS JOIN bodies b ON b.body = m.body
		LEFT JOIN mailboxes x ON x.box = abs(m.box) LEFT JOIN users u ON u.account = x.account
		WHERE b.blob IS NOT NULL ORDER BY m.box, m.uid`
	damage = cmp.Or(damage, new(mailstore.Damage))
	named := make(map[blob.ID]bool)
	// After an error, the remaining blobs are reported without their messages.
	_ = rows(c, query, func(r *sqlite3.Stmt) error {
		id := firstID[blob.ID](r)
		fault, faulty := faults[id]
		if !faulty {
			return nil
		}
		uid := r.Int(1)
		box := r.Int(2)
		name := r.Text(3)
		user := r.Text(4)
		place := fmt.Sprintf("user %s, mailbox %q", user, name)
		switch {
		case user == "":
			place = "a deleted mailbox or user"
		case box < 0:
			place = fmt.Sprintf("user %s, deleted mail of mailbox %q", user, name)
		}
		damage.Add(fmt.Sprintf("%s, UID %d: its blob %s %s", place, uid, id, fault))
		named[id] = true
		return nil
	})
	for id, fault := range faults {
		if !named[id] {
			damage.Add(fmt.Sprintf("blob %s %s", id, fault))
		}
	}
	return damage
}
