package cleanup

import (
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
)

const (
	// RenewEvery is the interval at which a database server advances its History.Position, to show
	// that it still uses the blobs.
	RenewEvery = 5 * time.Minute
	// ServerWait is how long the owner must be silent before another server with the same history
	// replaces it. Only this silence distinguishes a restart or failover from a physical clone.
	ServerWait = time.Hour
	// LineWait is the same for a restored database. It also applies to a record of version 0.5.0 or
	// earlier, which renew it once a day.
	LineWait = 3 * 24 * time.Hour
)

// A History identifies a database, and tells how far it has advanced.
type History struct {
	Store    string `json:"store"`    // ID of the mail store; all its copies have the same
	Line     uint64 `json:"line"`     // changes with a restore
	Position int64  `json:"position"` // never decreases within a Line
	// Server identifies a running database server. It is empty for the embedded store.
	Server string `json:"server,omitempty"`
}

// A Record is kept beside the blobs. It names their owner: the only database that may delete them.
type Record struct {
	History
	Renewed time.Time `json:"renewed"`
	// Probation is the end of the time after a takeover in which the previous owner may return. Until
	// then a blob stays for QuarantineTime after the end of its last message.
	Probation time.Time `json:"probation,omitzero"`
	// Quarantine has the orphans by blob.ID.String, with the time at which each was found.
	Quarantine map[string]time.Time `json:"quarantine,omitempty"`
	// Stopped says why the last survey has quarantined and released nothing.
	Stopped string `json:"stopped,omitempty"`
	// Open means that an embedded store has not been closed since, so its last commits are in its log.
	Open bool `json:"open,omitempty"`
}

// Quarantined reports whether a blob is in quarantine.
func (r *Record) Quarantined(id blob.ID) bool {
	_, found := r.Quarantine[id.String()]
	return found
}

// A Role is the relation of a database to the blobs.
type Role int

// The roles.
const (
	Owner      Role = iota
	Successor       // may become the owner, because the owner has been silent long enough
	Candidate       // becomes the Successor if the owner stays silent
	OlderCopy       // lacks changes that the owner has made
	OtherCopy       // has been restored, and the owner is an embedded store, whose silence means nothing
	OtherStore      // has nothing in common with the owner
)

// RoleOf returns the role of a database at a time.
func (r *Record) RoleOf(h History, now time.Time) Role {
	switch {
	case h.Store != r.Store:
		return OtherStore
	case h.Line == r.Line && h.Position < r.Position:
		return OlderCopy
	case h.Line == r.Line && h.Server == r.Server:
		return Owner
	case h.Server == "":
		return OtherCopy
	case now.Before(r.expiry(h)):
		return Candidate
	}
	return Successor
}

// expiry returns the time at which a Candidate becomes the Successor.
func (r *Record) expiry(h History) time.Time {
	if h.Line == r.Line && r.Server != "" {
		return r.Renewed.Add(ServerWait)
	}
	return r.Renewed.Add(LineWait)
}

// LostMarkerDocs is the section of the manual that explains how to recreate a Marker.
const LostMarkerDocs = "docs/reference/store-faults.md#a-lost-marker"

// Marker returns the content of the blob that marks the blobs of a store in PostgreSQL. That blob is
// named after the store's ID.
func Marker(store blob.ID) string {
	return "This is where the mail store " + store.String() + " keeps large messages.\n"
}
