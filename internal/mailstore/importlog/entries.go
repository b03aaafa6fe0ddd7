package importlog

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Kind is the kind of the mailstore.Entry for each Part. Its key has the name of the log and the
// number. Its value is one byte of flags, and the data.
const Kind = "import"

const (
	flagFirst = 1 << iota
	flagLast
	flagReplaces
)

// An Account implements Store with the entries of a store.
type Account struct {
	Entries mailstore.Entries
	ID      mailbox.AccountID
}

// keyOf pads the number, because entries are sorted by their keys.
func keyOf(log string, number int64) string { return fmt.Sprintf("%s/%016d", log, number) }

// ImportParts implements Store.
func (a Account) ImportParts(ctx context.Context, log string) ([]Part, error) {
	entries, err := a.Entries.EntriesOf(ctx, Kind, a.ID)
	if err != nil {
		return nil, err
	}
	var parts []Part
	for _, e := range entries {
		digits, found := strings.CutPrefix(e.Key, log+"/")
		if !found || len(e.Value) == 0 {
			continue
		}
		number, err := strconv.ParseInt(digits, 10, 64)
		if err != nil {
			return nil, err
		}
		flags := e.Value[0]
		parts = append(parts, Part{
			Number:   number,
			First:    flags&flagFirst != 0,
			Last:     flags&flagLast != 0,
			Replaces: flags&flagReplaces != 0,
			Data:     e.Value[1:],
		})
	}
	return parts, nil
}

// AddImportPart implements Store.
func (a Account) AddImportPart(ctx context.Context, log string, part Part) error {
	var flags byte
	if part.First {
		flags |= flagFirst
	}
	if part.Last {
		flags |= flagLast
	}
	if part.Replaces {
		flags |= flagReplaces
	}
	value := append([]byte{flags}, part.Data...)
	return a.Entries.ChangeEntry(ctx, Kind, a.ID, keyOf(log, part.Number), func(old []byte) ([]byte, []mailbox.Event, error) {
		if len(old) > 0 {
			return nil, nil, &mailbox.Error{Kind: mailbox.AlreadyExists, Op: "record the import"}
		}
		return value, nil, nil
	})
}

// DeleteImportPart implements Store.
func (a Account) DeleteImportPart(ctx context.Context, log string, number int64) error {
	return a.Entries.ChangeEntry(ctx, Kind, a.ID, keyOf(log, number), func([]byte) ([]byte, []mailbox.Event, error) {
		return nil, nil, nil
	})
}

// Copy gives an account the logs of the account from which it was restored. boxes has the new ID of
// each mailbox, by the old one. Copy can be repeated.
func Copy(ctx context.Context, from, to Account, boxes map[mailbox.ID]mailbox.ID) error {
	entries, err := from.Entries.EntriesOf(ctx, Kind, from.ID)
	if err != nil {
		return err
	}
	var pairs []string
	for old, restored := range boxes {
		pairs = append(pairs, strconv.Quote(old.String()), strconv.Quote(restored.String()))
	}
	newIDs := strings.NewReplacer(pairs...)
	copied := map[string]bool{}
	for _, e := range entries {
		name, _, _ := strings.Cut(e.Key, "/")
		if copied[name] {
			continue
		}
		copied[name] = true
		original, err := Open(ctx, from, name)
		if original == nil {
			return err
		}
		duplicate, err := Open(ctx, to, name)
		if duplicate == nil {
			return err
		}
		lines := newIDs.Replace(string(original.stored))
		if err := duplicate.Replace(ctx, []byte(lines)); err != nil {
			return err
		}
	}
	return nil
}
