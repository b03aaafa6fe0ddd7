package records

import (
	"context"
	"iter"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// entryPage is the number of entries that EachEntry reads at a time.
const entryPage = 500

// entries reads the entries of a kind that meet a condition, whose arguments begin with $2.
func (s *Store) entries(ctx context.Context, kind, condition string, args ...any) (list []mailstore.Entry, err error) {
	query := `SELECT account, name, value FROM entries WHERE kind = $1 AND ` + condition
	args = append([]any{kind}, args...)
	columns := func(e *mailstore.Entry) []any {
		e.Kind = kind
		return []any{ID(e.Account[:]), &e.Key, &e.Value}
	}
	err = s.rows(ctx, "read entries", query, Collect(&list, columns), args...)
	return list, err
}

// EntriesOf implements mailstore.Entries.
func (s *Store) EntriesOf(ctx context.Context, kind string, account mailbox.AccountID) ([]mailstore.Entry, error) {
	return s.entries(ctx, kind, `account = $2 ORDER BY name`, account[:])
}

// EntryValue implements mailstore.EntryReader.
func (s *Store) EntryValue(ctx context.Context, kind string, account mailbox.AccountID, key string) ([]byte, error) {
	if !Text(key) {
		return nil, nil
	}
	list, err := s.entries(ctx, kind, `account = $2 AND name = $3`, account[:], key)
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return list[0].Value, nil
}

// EachEntry implements mailstore.Entries.
func (s *Store) EachEntry(ctx context.Context, kind string) iter.Seq2[mailstore.Entry, error] {
	return func(yield func(mailstore.Entry, error) bool) {
		const nextPage = `(account, name) > ($2, $3) ORDER BY account, name LIMIT $4`
		var last mailstore.Entry // no entry has the zero account
		for {
			list, err := s.entries(ctx, kind, nextPage, last.Account[:], last.Key, int64(entryPage))
			if err != nil {
				yield(mailstore.Entry{}, err)
				return
			}
			for _, last = range list {
				if !yield(last, nil) {
					return
				}
			}
			if len(list) < entryPage {
				return
			}
		}
	}
}

// ChangeEntry implements mailstore.Entries.
func (s *Store) ChangeEntry(
	ctx context.Context, kind string, account mailbox.AccountID, key string, change mailstore.EntryChange,
) error {
	const op = "change entry"
	if account.IsZero() || !Text(key) {
		return refuse(mailbox.Cannot, op, "an entry needs an account, and a key that is text")
	}
	return s.db.Write(ctx, op, mailbox.AccountID{}, func(t Tx) error {
		// The row is locked even if it did not exist.
		const lock = `INSERT INTO entries (kind, account, name) VALUES ($1, $2, $3)
			ON CONFLICT (kind, account, name) DO UPDATE SET value = entries.value
			RETURNING value`
		var old []byte
		if err := t.Rows(lock, Into(&old), kind, account[:], key); err != nil {
			return err
		}
		value, events, err := change(old)
		if err != nil {
			return err
		}
		if len(value) == 0 {
			t.Exec(`DELETE FROM entries WHERE kind = $1 AND account = $2 AND name = $3`, kind, account[:], key)
		} else {
			t.Exec(`UPDATE entries SET value = $4 WHERE kind = $1 AND account = $2 AND name = $3`,
				kind, account[:], key, value)
		}
		t.Emit(events...)
		return nil
	})
}
