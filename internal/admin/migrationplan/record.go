package migrationplan

import (
	"crypto/sha256"
	"encoding/hex"
	"time"

	"github.com/starling-mail/starling/internal/proxy/placement"
)

// A Record says where the mail of a user is, whatever the configuration says.
type Record struct {
	User  string `json:"user"`
	Place string `json:"place"` // as in Request.To
	// The other fields describe the latest migration.
	State string    `json:"state"`      // refused, copying, switching, done or abandoned
	From  string    `json:"from_place"` // in a list of users, "from" and "to" would be taken for names
	To    string    `json:"to_place"`
	Since time.Time `json:"since"`
}

// Abandoned is the State of a migration that an administrator has given up.
const Abandoned = "abandoned"

// A RecordCount is the number of records.
type RecordCount struct {
	Total int `json:"total"`
}

// Folder is the directory in the data directory in which the command keeps its files.
const Folder = "migrations"

// FileName returns the name of a file in Folder. The subject is usually a user.
func FileName(subject, extension string) string {
	sum := sha256.Sum256([]byte(subject))
	return hex.EncodeToString(sum[:16]) + extension
}

// SwitchExtension is the extension of a SwitchFile.
const SwitchExtension = ".json"

// A SwitchFile is the part of a user's file in Folder that the server reads too. The command writes it
// before it asks for the switch, and never removes it. So the file does not prove where the mail is.
type SwitchFile struct {
	// Releases up to 0.8.0 have written neither User nor Written.
	User    string         `json:"user,omitempty"`
	Written time.Time      `json:"written,omitzero"`
	Source  placement.Side `json:"source"`
	Target  string         `json:"target"`
}

// An Effect says how the record of a migration keeps mail from an account of the built-in store. It is zero
// if there is no record.
type Effect struct {
	User     string `json:"user,omitempty"`
	Backend  string `json:"backend,omitempty"`  // that serves the user; empty for the built-in store
	Deferral string `json:"deferral,omitempty"` // why mail for the missing account is deferred; may be empty
	// Unfinished means that a migration of the user has begun, and was neither completed nor given up.
	Unfinished bool `json:"unfinished,omitempty"`
}
