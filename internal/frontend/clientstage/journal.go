package clientstage

import (
	"slices"
	"time"
)

// This file keeps the latest changes and notifications, but only while somebody reads them.

const (
	// journalLease is how long the journal is kept after it was last read.
	journalLease = 30 * time.Second
	// journalSize limits the entries. On a busy node they cover less than a second.
	journalSize = 1000
)

// changingCommands are the IMAP commands that other clients are notified of.
var changingCommands = []string{"APPEND", "STORE", "EXPUNGE", "CLOSE", "COPY", "MOVE"}

// An Entry is a successful delivery, change or notification. It has nothing of the mail.
type Entry struct {
	Stage     Stage         `json:"stage"` // Delivery, Command or Notification
	Operation string        `json:"operation,omitempty"`
	User      string        `json:"user"`
	Client    uint64        `json:"client,omitempty"` // see Attempt
	Ended     time.Time     `json:"ended"`
	Took      time.Duration `json:"took"`
}

// A Journal has the latest entries of one node. Nodes send it to each other as JSON.
type Journal struct {
	Entries []Entry   `json:"entries,omitempty"` // oldest first
	Since   time.Time `json:"since"`             // no later entry is missing
	Read    time.Time `json:"read"`              // when Recorder.Journal has returned it
}

// Journal returns the latest entries. The first call begins to keep them, so it returns none.
func (r *Recorder) Journal() Journal {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.journal == nil || now.Sub(r.journal.Read) > journalLease {
		r.journal = &Journal{Since: now}
	}
	r.journal.Read = now
	return Journal{Entries: slices.Clone(r.journal.Entries), Since: r.journal.Since, Read: now}
}

// addToJournal keeps a successful attempt, if it belongs in the journal. r.mu is held, and r.journal
// is not nil.
func (r *Recorder) addToJournal(a Attempt, took time.Duration, now time.Time) {
	j := r.journal
	if now.Sub(j.Read) > journalLease {
		r.journal = nil
		return
	}
	changes := a.Stage == Command && slices.Contains(changingCommands, a.Operation)
	if !changes && a.Stage != Delivery && a.Stage != Notification {
		return
	}
	if len(j.Entries) == journalSize {
		j.Since = j.Entries[0].Ended
		j.Entries = j.Entries[1:]
	}
	j.Entries = append(j.Entries, Entry{Stage: a.Stage, Operation: a.Operation, User: a.User, Client: a.Client, Ended: now, Took: took})
}
