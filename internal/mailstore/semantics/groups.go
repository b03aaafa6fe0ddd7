package semantics

import (
	"strings"
	"time"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

const (
	// MaxDead is the largest number of dead letters that a durable group may have.
	MaxDead = 10_000
	// maxGroupName limits the name of a durable group, in bytes.
	maxGroupName = 100
)

// CheckGroup returns an error of kind Cannot if no durable group can have this name.
func CheckGroup(op, name string) error {
	isControl := func(r rune) bool { return r < ' ' }
	if name == "" || len(name) > maxGroupName || !utf8.ValidString(name) || strings.ContainsFunc(name, isControl) {
		return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the name of a group must have 1 to 100 bytes of text"}
	}
	return nil
}

// Fence returns the fencing number of the next lease, given that of the previous lease of any
// group. The result is at least the current time in microseconds. So it also rises after the
// restore of a backup with lower numbers.
func Fence(previous int64, now time.Time) int64 { return max(previous+1, now.UnixMicro()) }

// CheckDead returns an error of kind Limit if a group with count dead letters has no room for the
// new ones in list, which are those without an ID.
func CheckDead(op string, count int64, list []mailstore.DeadLetter) error {
	added := int64(0)
	for _, d := range list {
		if d.ID == 0 {
			added++
		}
	}
	if added > 0 && count+added > MaxDead {
		return &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: "the group has too many dead letters: redeliver or delete them"}
	}
	return nil
}

// maxDeadError limits the text of a dead letter's error, in bytes.
const maxDeadError = 1000

// DeadError returns the text of a dead letter's error in a form that every database accepts.
func DeadError(s string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(s[:min(len(s), maxDeadError)], "?"), "\x00", "?")
}
