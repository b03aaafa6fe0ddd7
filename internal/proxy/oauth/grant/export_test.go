package grant

import (
	"fmt"
	"strings"
)

// Summary returns a sentence without the remedy.
func (p Problem) Summary() string {
	const named = 3
	text := fmt.Sprintf("[[upstream]] %s: %s", p.Upstream, p.State.describe())
	switch {
	case len(p.Users) > named:
		text += fmt.Sprintf(" for %s and %d more users", strings.Join(p.Users[:named], ", "), len(p.Users)-named)
	case len(p.Users) > 0:
		text += " for " + strings.Join(p.Users, ", ")
	}
	if p.Detail != "" {
		text += " (" + p.Detail + ")"
	}
	return text
}
