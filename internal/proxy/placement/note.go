package placement

import "github.com/starling-mail/starling/mailbox"

// A Note is the own store's copy of the Record with which a user has come or left. It is an entry of the
// store in JSON, whose key is the user's name.
type Note struct {
	Record
	// Pending is the Switch that was about to be made when the note was written.
	Pending string `json:"pending,omitempty"`
}

// NoteKind is the kind of the entries.
const NoteKind = "migration"

// NoteAccount stands for the account that each entry needs. A note outlives the account of its user.
var NoteAccount = mailbox.AccountID{1}
