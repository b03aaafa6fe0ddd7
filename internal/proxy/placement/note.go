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
func ReadNote(ctx context.Context, entries mailstore.Entries, user string) (note Note, _ error) {
	for e, err := range entries.EachEntry(ctx, noteKind) {
		if err != nil {
			return note, err
		}
		if e.Key == user {
			err = json.Unmarshal(e.Value, &note)
			return note, err
		}
	}
	return note, nil
}

// ChangeNote changes the note about a user, which is zero if there is none.
func ChangeNote(ctx context.Context, entries mailstore.Entries, user string, change func(*Note)) error {
	nobody := mailbox.AccountID{1} // entries need an account, and a note outlives that of its user
	return entries.ChangeEntry(ctx, noteKind, nobody, user, func(old []byte) ([]byte, []mailbox.Event, error) {
		var note Note
		_ = json.Unmarshal(old, &note) // there may be none
		change(&note)
		value, err := json.Marshal(note)
		return value, nil, err
	})
}
