package postgres

import (
	"context"
	"fmt"
	"io"

	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

const (
	opFormat = "change format"
	// framesSchema is the first schema whose programs can read bodies with frames.
	framesSchema = 26
	// framesLock is the first key of an advisory lock that all connections hold. Release 0.19.0 refuses
	// format 2 while a connection lacks it.
	framesLock = 0x53746166
	// admitEarlier lets programs without frames use the database, unless a later schema forbids it.
	// Its arguments are framesSchema and sharedSince.
	admitEarlier = `UPDATE compatibility SET since = coalesce((SELECT $2::bigint FROM shared_quotas LIMIT 1), 7)
		WHERE since = $1 AND NOT frames`
)

// usesFrames reports whether new large bodies may have frames. Without frames they are always
// right, so it can ignore errors.
func (s *Store) usesFrames(ctx context.Context) bool {
	frames := false
	err := s.rows(ctx, "receive", `SELECT frames FROM compatibility`, records.Into(&frames))
	return err == nil && frames
}

// Format returns the format of large messages: 1 if earlier programs can use the database, else 2.
// If to is not 0, it first changes the format, while all nodes continue.
//
// The change to 2 concerns new messages only. The change to 1 rewrites all messages with frames, and
// can be repeated after an error. Until it is complete, the database has neither format, and the
// error is of kind Cannot.
func (s *Store) Format(ctx context.Context, to int) (format int, err error) {
	switch to {
	case 1:
		err = s.removeFrames(ctx)
	case 2:
		err = s.exec(ctx, opFormat, `UPDATE compatibility SET frames = true, since = greatest(since, $1)`, framesSchema)
	}
	if err != nil {
		return 0, err
	}
	var since int64
	frames := false
	err = s.rows(ctx, opFormat, `SELECT since, frames FROM compatibility`, records.Into(&since, &frames))
	switch {
	case err != nil:
		return 0, err
	case frames:
		return 2, nil
	case since == framesSchema:
		const text = `the return to format 1 is not complete, so earlier versions still refuse the database. ` +
			`Unless it is still running, run "imapd store-format 1" again, or "imapd store-format 2"`
		return 0, refuse(mailbox.Cannot, "show format", text)
	}
	return 1, nil
}

// removeFrames returns to format 1. After its first statement the database accepts no further
// bodies with frames, so one pass finds all, unless another command chooses format 2 again.
func (s *Store) removeFrames(ctx context.Context) error {
	if err := s.exec(ctx, opFormat, `UPDATE compatibility SET frames = false`); err != nil {
		return err
	}
	overtaken := refuse(mailbox.InUse, opFormat,
		`"imapd store-format 2" was run meanwhile: repeat the command if you still want format 1`)
	c := &checker{s: s, ctx: ctx}
	var failed, left int64
	if err := c.bodies(func(d *bodyRow) error {
		switch {
		case d.Encoding != incoming.Frames:
			return nil
		case s.usesFrames(ctx):
			return overtaken
		}
		err := s.rewrite(ctx, d)
		if kind := mailbox.KindOf(err); kind == mailbox.NonExistent || kind == mailbox.Corrupt {
			s.o.Log.Warn().Err(err).Stringer("body", d).
				Msg("a large message keeps format 2: it was deleted just now, or is damaged")
			failed++
			return nil // it is counted below, unless it was deleted
		}
		return err
	}); err != nil {
		return err
	}
	frames := false
	err := c.read(stmt{
		SQL:  `SELECT frames, (SELECT count(*) FROM bodies WHERE encoding = $1) FROM compatibility`,
		Args: []any{int(incoming.Frames)},
		Scan: records.Into(&frames, &left),
	})
	switch {
	case err != nil:
		return err
	case frames || left > failed:
		return overtaken
	case left > 0: // a message that cannot be read now may be intact, for example on a disk that is not mounted
		const text = `the return to format 1 is not complete, because large messages are missing or damaged (%d): ` +
			`"imapd check-store --deep" lists them. Bring their files back, and repeat the command. ` +
			`If it lists none, they belong to deleted mailboxes or moved accounts: ` +
			`repeat the command when maintenance has removed these (docs/guides/store-upgrade.md)`
		return refuse(mailbox.Corrupt, opFormat, fmt.Sprintf(text, left))
	}
	return s.exec(ctx, opFormat, admitEarlier, framesSchema, sharedSince)
}

// rewrite gives a body a blob of its own, without frames. Maintenance deletes the old and the new
// blob unless a body has it.
func (s *Store) rewrite(ctx context.Context, d *bodyRow) error {
	m, err := message.Decode(d.Structure)
	if err != nil {
		return corrupt(opFormat, err)
	}
	body, err := s.codec.Open(ctx, s.blobs, &d.Stored, m.Size)
	if err != nil {
		return err
	}
	defer body.Close()
	id := s.newBlob()
	if _, err := s.blobs.Put(ctx, id, io.NewSectionReader(body, 0, m.Size)); err != nil {
		return err
	}
	return s.write(ctx, &request{op: opFormat, run: func(t *tx) error {
		t.Exec(`SELECT 1 FROM accounts WHERE account = $1 FOR UPDATE`, d.acct) // see release
		t.Exec(`UPDATE bodies SET encoding = 0, data = NULL, blob = $4
			WHERE account = $1 AND body = $2 AND blob = $3`, d.acct, d.num, d.Blob[:], id[:])
		t.Exec(`INSERT INTO dead_blobs (blob) VALUES ($1), ($2)
			ON CONFLICT (blob) DO UPDATE SET at = excluded.at`, d.Blob[:], id[:])
		return nil
	}})
}
