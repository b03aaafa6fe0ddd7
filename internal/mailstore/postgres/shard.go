package postgres

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"

	"github.com/starling-mail/starling/internal/mailstore/blob"
	"github.com/starling-mail/starling/internal/mailstore/incoming"
	"github.com/starling-mail/starling/internal/mailstore/records"
	"github.com/starling-mail/starling/mailbox"
)

// A membership is a database's record of its place among the shards.
type membership struct {
	shard     *string // name of the shard; NULL: there is only this database
	directory []byte  // ID of the store with the directory
}

// belong checks that this database is the configured shard. A database that is no shard yet becomes
// this shard. If it is the first shard, it may already have accounts; otherwise it must be empty.
func (s *Store) belong(ctx context.Context, is membership) error {
	const op = "open shard"
	if s.o.Shard == "" {
		if is.shard != nil {
			text := fmt.Sprintf("this database is only shard %q of a mail store: "+
				"configure all shards of the store", *is.shard)
			return refuse(mailbox.Cannot, op, text)
		}
		return nil
	}
	directory, line := s.system, s.line.Load()
	if s.o.Directory != nil {
		directory, line = s.o.Directory.system, s.o.Directory.line.Load()
	}
	if is.shard == nil {
		return s.becomeShard(ctx, op, directory, line)
	}
	switch {
	case *is.shard != s.o.Shard:
		text := fmt.Sprintf("shard %q is configured with the database of shard %q", s.o.Shard, *is.shard)
		return refuse(mailbox.Cannot, op, text)
	case !bytes.Equal(is.directory, directory[:]):
		text := fmt.Sprintf("the database of shard %q belongs to another mail store, "+
			"or the shards are listed in another order", s.o.Shard)
		return refuse(mailbox.Cannot, op, text)
	}
	return nil
}

// becomeShard records the database's place among the shards. All shards have the same Line, so that
// an account's ModSeqs stay valid on each of them.
func (s *Store) becomeShard(ctx context.Context, op string, directory [16]byte, line uint64) error {
	err := s.write(ctx, &request{op: op, run: func(t *tx) error {
		var is membership
		used := false
		const lock = `SELECT shard, EXISTS (SELECT FROM accounts) FROM store FOR UPDATE`
		if err := t.Rows(lock, records.Into(&is.shard, &used)); err != nil {
			return err
		}
		switch {
		case is.shard != nil: // another node was faster; the next attempt sees its record
			return refuse(mailbox.Unavailable, op, "another node has just opened this database")
		case used && s.o.Directory != nil:
			text := fmt.Sprintf("the database of shard %q already has accounts: "+
				"only the first shard may have any", s.o.Shard)
			return refuse(mailbox.Cannot, op, text)
		}
		t.Exec(`UPDATE store SET shard = $1, directory = $2, line = $3`, s.o.Shard, directory[:], int64(line))
		if s.o.Directory != nil && !s.o.Directory.usesFrames(ctx) { // the other shards may have earlier nodes
			t.Exec(`UPDATE compatibility SET frames = false`)
			t.Exec(admitEarlier, framesSchema, sharedSince)
		}
		if s.o.Directory == nil {
			t.Exec(`INSERT INTO directory (account, username, shard, state)
				SELECT a.id, u.name, $1, $2
				FROM users u JOIN accounts a ON a.account = u.account`, s.o.Shard, int16(Settled))
			t.Exec(`INSERT INTO directory_names (name, account)
				SELECT n.name, a.id
				FROM names n JOIN users u ON u.name = n.username JOIN accounts a ON a.account = u.account`)
		}
		return nil
	}})
	if err == nil {
		s.follow(hex.EncodeToString(s.system[:]), int64(line))
	}
	return err
}

// Shard returns the name of this shard.
func (s *Store) Shard() string { return s.o.Shard }

// Holds reports whether this database has the account. An account elsewhere is no error.
func (s *Store) Holds(ctx context.Context, account mailbox.AccountID) (here bool, err error) {
	err = s.rows(ctx, "find account", hasAccount, records.Into(&here), account[:])
	return here, err
}

// HasRemoved reports whether this database keeps a removed account with this ID.
func (s *Store) HasRemoved(ctx context.Context, account mailbox.AccountID) (here bool, err error) {
	err = s.rows(ctx, "find removed account", hasAccount, records.Into(&here), records.RemovedID(account))
	return here, err
}

// Owner returns the account of a mailbox in this database, or an error of kind NonExistent.
func (s *Store) Owner(ctx context.Context, id mailbox.ID) (account mailbox.AccountID, err error) {
	const op = "find mailbox"
	const query = `SELECT a.id FROM mailboxes m JOIN accounts a ON a.account = m.account WHERE m.id = $1
		UNION ALL SELECT a.id FROM kept k JOIN accounts a ON a.account = k.account WHERE k.id = $1`
	if err := s.rows(ctx, op, query, records.Into(records.ID(account[:])), id[:]); err != nil {
		return account, err
	}
	if account.IsZero() {
		return account, refuse(mailbox.NonExistent, op, "no such mailbox")
	}
	return account, nil
}

// Adopt returns a draft of this store for the message of d, which another Receiver has received. If
// d has a blob, Adopt reads it from source.
func (s *Store) Adopt(ctx context.Context, d *incoming.Draft, source blob.Store) (*incoming.Draft, error) {
	return s.receiver.Adopt(ctx, d, source)
}
