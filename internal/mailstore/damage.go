package mailstore

import (
	"fmt"
	"strings"
)

// maxDamageNames limits the messages that a Damage names: a lost disk can affect millions.
const maxDamageNames = 100

// A Damage lists the missing or damaged messages that an operation has found. As an error, it means
// that the operation is complete for all other messages.
type Damage struct {
	Messages []string `json:"messages"`       // one line each, with the message's place and its fault
	More     int      `json:"more,omitempty"` // further messages, which are not named
}

// Add adds the line for one message.
func (d *Damage) Add(line string) {
	if len(d.Messages) == maxDamageNames {
		d.More++
		return
	}
	d.Messages = append(d.Messages, line)
}

// Count returns the number of messages.
func (d *Damage) Count() int { return len(d.Messages) + d.More }

// Error returns a line for each named message.
func (d *Damage) Error() string {
	text := strings.Join(d.Messages, "\n")
	if d.More > 0 {
		text += fmt.Sprintf("\nand %d more", d.More)
	}
	return text
}
