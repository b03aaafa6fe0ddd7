package sqlite

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/sqlite/sqlite3"
	"github.com/starling-mail/starling/mailbox"
)

// ownerName is the file with the cleanup.Record, in the directory of the blobs. Its dot keeps it out of
// patterns that mean the blobs.
const ownerName = ".owner.json"

// An ownerFile is the path of the cleanup.Record.
type ownerFile string

// Load implements cleanup.RecordStore.
func (f ownerFile) Load(context.Context) (*cleanup.Record, error) {
	content, err := os.ReadFile(string(f))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r := new(cleanup.Record)
	if json.Unmarshal(content, r) != nil {
		return nil, cleanup.ErrDamaged
	}
	return r, nil
}

// Save implements cleanup.RecordStore.
func (f ownerFile) Save(_ context.Context, r *cleanup.Record) error {
	return writeJSON(string(f), r) // a missing directory must stay missing: its disk may not be mounted
}

// Delete implements cleanup.RecordStore.
func (f ownerFile) Delete(context.Context) error { return os.RemoveAll(string(f)) }

// Name implements cleanup.RecordStore.
func (f ownerFile) Name() string { return string(f) }

func (s *Store) ownerFile() ownerFile { return ownerFile(filepath.Join(s.o.Dir, blobsName, ownerName)) }

// historyOf reads the history of a database or backup. Each commit raises one of the two terms of
// the position, see writer.commit.
func historyOf(c *sqlite3.Conn) (h cleanup.History, err error) {
	const query = `SELECT system, line, commits + max(feed_floor, coalesce((SELECT max(seq) FROM feed), 0)) FROM store`
	_, err = row(c, query, func(r *sqlite3.Stmt) {
		h.Store = hex.EncodeToString(r.Bytes(0))
		h.Line = uint64(r.Int(1))
		h.Position = r.Int(2)
	})
	return h, err
}

// withHistory calls f with the current history, under the lock that the cleaner demands.
func (s *Store) withHistory(ctx context.Context, f func(cleanup.History) error) error {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	h, err := s.readOne(ctx, "read history", historyOf)
	if err != nil {
		return err
	}
	return f(h)
}

// claimBlobs records beside the blobs how far the database has advanced. The result is nil if the
// database does not own them.
func (s *Store) claimBlobs(ctx context.Context) (r *cleanup.Record, err error) {
	err = s.withHistory(ctx, func(h cleanup.History) (err error) {
		r, err = s.cleaner.Claim(ctx, h)
		return err
	})
	return r, err
}

// recordOpen sets Record.Open, if the record is that of this database. After an error, a copy without
// its log may pass as complete, or the reverse.
func (s *Store) recordOpen(ctx context.Context, open bool) {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	r, _ := s.ownerFile().Load(ctx) // claimBlobs reports the error
	if r == nil || r.Open == open || s.cleaner.WrongDatabase() || s.cleaner.Outdated() {
		return
	}
	r.Open = open
	_ = s.ownerFile().Save(ctx, r) // a full disk must not prevent the start
}

// isOlderCopy reports whether the database lacks commits that were recorded beside the blobs, or in
// the mark of a crashed run.
func (s *Store) isOlderCopy(ctx context.Context, mark *logMark) (older bool, err error) {
	r, _ := s.ownerFile().Load(ctx) // claimBlobs reports the error
	err = s.withHistory(ctx, func(h cleanup.History) error {
		older = mark.provesOlderCopy(h) || r != nil && r.RoleOf(h, time.Now()) == cleanup.OlderCopy
		return nil
	})
	return older, err
}

// jumpIfOlder makes an older copy of the database jump. So it reuses no UIDs, and it never looks
// like the owner of the blobs, however far it advances.
func (s *Store) jumpIfOlder(ctx context.Context, mark *logMark) error {
	older, err := s.isOlderCopy(ctx, mark)
	if err != nil || !older {
		return err
	}
	s.o.Log.Error().Str("file", s.path).
		Msg("the mail database is an older copy, and lacks later changes: UIDs and ModSeqs of all mailboxes jump ahead")
	return s.jump(ctx)
}

// jump calls the function jump while the store is being opened.
func (s *Store) jump(ctx context.Context) error {
	if err := s.write(ctx, "jump", func(t *tx) error { return jump(t.c) }); err != nil {
		return err
	}
	return s.identify(ctx)
}

// ResumeCleanup confirms that the database and the blobs belong together, and deletes the blobs that
// are due.
func (s *Store) ResumeCleanup(ctx context.Context) error {
	const op = "resume cleanup"
	if err := s.checkFiles(); err != nil {
		return unavailable(op, err)
	}
	confirm := func(h cleanup.History) error {
		if s.sharesBlobs() {
			const text = "another running store uses the same directory of large messages: give this one its own, or stop the other"
			return refuse(mailbox.InUse, op, text)
		}
		return s.cleaner.Confirm(ctx, h)
	}
	if err := s.withHistory(ctx, confirm); err != nil {
		return failure(op, err)
	}
	return s.clearBlobs(ctx)
}

// Cleaners returns the part of the store that decides about deleting, for this module's own use.
func (s *Store) Cleaners() []*cleanup.Cleaner { return []*cleanup.Cleaner{s.cleaner} }
