package filters

import (
	"fmt"
	"strings"
)

// A Report says what a delivery would do.
type Report struct {
	Actions []Action `json:"actions"`
	// Faults are the errors of the site's rules and of the user's script. Each keeps the mail.
	Faults []string `json:"faults,omitempty"`
}

// An Action is one step of a delivery.
type Action struct {
	// Kind is "store", "redirect", "notify", "vacation", "reject" or "discard". The kind "sending" is always
	// skipped, and says why actions of the scripts are missing.
	Kind string `json:"kind"`
	// Target is the mailbox, the address, or the text of a rejection.
	Target string   `json:"target,omitempty"`
	Flags  []string `json:"flags,omitempty"`
	// Skipped means that the script asks for the action, but it would not happen.
	Skipped bool   `json:"skipped,omitempty"`
	Note    string `json:"note,omitempty"` // why it is skipped, or differs from the script
	// Rule names the script and line that ask for the action. It is empty for the implicit keep.
	Rule string `json:"rule,omitempty"`
}

// String returns a line such as `store Bills (\Seen)`. It may contain text from the mail.
func (a Action) String() string {
	line := strings.TrimSpace(a.Kind + " " + a.Target)
	if len(a.Flags) > 0 {
		line += fmt.Sprintf(" (%s)", strings.Join(a.Flags, " "))
	}
	if a.Skipped {
		line = "no " + line
	}
	if a.Note != "" {
		line += ": " + a.Note
	}
	if a.Rule != "" {
		line += " [" + a.Rule + "]"
	}
	return line
}
