package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// sharedFileHold is the longest time that a change of a shared file may take. If a node ends during
// a change, the others wait for the rest of this time.
const sharedFileHold = 10 * time.Minute

const (
	holdFileQuery = `INSERT INTO shared_files AS f (name, content, holder, until)
		VALUES ($1, '', $2, clock_timestamp() + $3 * interval '1 second')
		ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, until = excluded.until
		WHERE f.until <= clock_timestamp() OR f.holder = excluded.holder
		RETURNING content`
	writeFileQuery = `UPDATE shared_files SET content = $3, until = clock_timestamp()
		WHERE name = $1 AND holder = $2
		RETURNING true`
	releaseFileQuery = `UPDATE shared_files SET until = clock_timestamp() WHERE name = $1 AND holder = $2`
)

// SharedFile returns the content of a small file that all nodes share. It is empty if nobody has
// written the file yet.
func (s *Store) SharedFile(ctx context.Context, name string) (content []byte, err error) {
	const query = `SELECT content FROM shared_files WHERE name = $1`
	err = s.rows(ctx, "read shared file", query, records.Into(&content), name)
	return content, err
}

// ChangeSharedFile calls change with the content of a shared file, and stores the result. If change
// returns an error, the file stays as it is. While a node changes a file, ChangeSharedFile returns
// an error of kind InUse to all others.
func (s *Store) ChangeSharedFile(ctx context.Context, name string, change func(old []byte) ([]byte, error)) error {
	const op = "change shared file"
	holder := rand.Text() // a repeated request must recognise its own row
	old, err := s.result(ctx, &request{op: op}, func(t *tx) (old []byte, err error) {
		err = t.Rows(holdFileQuery, records.Into(&old), name, holder, sharedFileHold.Seconds())
		if err == nil && old == nil { // content is never NULL
			err = refuse(mailbox.InUse, op, "another node is changing the file")
		}
		return old, err
	})
	if err != nil {
		return err
	}
	content, err := change(old)
	if err != nil {
		// The context may have ended, but other nodes should not wait.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), connectTimeout)
		defer cancel()
		return errors.Join(err, s.exec(ctx, op, releaseFileQuery, name, holder))
	}
	return s.write(ctx, &request{op: op, run: func(t *tx) error {
		tooLate := refuse(mailbox.InUse, op, "the change took too long, and another node has changed the file")
		return t.require(tooLate, writeFileQuery, name, holder, content)
	}})
}
