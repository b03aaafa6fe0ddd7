package placement

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A Note is the built-in store's copy of the Record with which a user has come or left. It is an entry of the
// store in JSON, whose key is the user's name.
type Note struct {
	Record
	// Pending is the Switch that was about to be made when the note was written.
	Pending string `json:"pending,omitempty"`
}

const noteKind = "migration"

// noteAccount has all notes: entries need an account, and a note outlives that of its user.
var noteAccount = mailbox.AccountID{1}

// ReadNotes returns all notes of a store, by user.
func ReadNotes(ctx context.Context, entries mailstore.Entries) (map[string]Note, error) {
	notes := map[string]Note{}
	for e, err := range entries.EachEntry(ctx, noteKind) {
		if err != nil {
			return nil, err
		}
		var note Note
		if err := json.Unmarshal(e.Value, &note); err != nil {
			return nil, fmt.Errorf("the note about the migration of %s: %w", e.Key, err)
		}
		notes[e.Key] = note
	}
	return notes, nil
}

// ReadNote returns the note about a user, which is zero if there is none.
func ReadNote(ctx context.Context, entries mailstore.EntryReader, user string) (note Note, _ error) {
	value, err := entries.EntryValue(ctx, noteKind, noteAccount, user)
	if value != nil {
		err = json.Unmarshal(value, &note)
	}
	return note, err
}

// ChangeNote changes the note about a user, which is zero if there is none.
func ChangeNote(ctx context.Context, entries mailstore.Entries, user string, change func(*Note)) error {
	return entries.ChangeEntry(ctx, noteKind, noteAccount, user, func(old []byte) ([]byte, []mailbox.Event, error) {
		var note Note
		_ = json.Unmarshal(old, &note) // there may be none
		change(&note)
		value, err := json.Marshal(note)
		return value, nil, err
	})
}
