package proxysim

import (
	"fmt"
	"strings"
)

// If the selected mailbox was deleted or renamed, Dovecot runs the next command, and then ends the
// connection instead of answering. A gate does the same.

// noteSelection follows the commands that open and close mailboxes.
func (g *gate) noteSelection(name, command string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch name {
	case "SELECT", "EXAMINE":
		g.mailbox = strings.Trim(strings.Fields(command)[1], `"`)
		g.uidValidity = 0
	case "UNSELECT", "CLOSE":
		g.mailbox = ""
	}
}

// uidValidityCode is part of each successful answer to SELECT or EXAMINE.
const uidValidityCode = "* OK [UIDVALIDITY "

// noteOpening finds out from a response which mailbox the server has opened. Its name may have meant
// another one when the command arrived. mu is held.
func (g *gate) noteOpening(text string) {
	if _, number, found := strings.Cut(text, uidValidityCode); found {
		_, _ = fmt.Sscanf(number, "%d", &g.uidValidity) // the server's syntax is right
	}
}

// checkSelection withholds the answer to a command if the selected mailbox is gone.
func (g *gate) checkSelection(tag string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mailbox == "" || g.uidValidity == 0 || g.lastTag != "" {
		return
	}
	if g.backend.lookup(g.account, g.mailbox).UIDValidity != g.uidValidity {
		g.lastTag = tag
	}
}

// endsConnection reports whether a response has the answer that checkSelection withholds.
func (g *gate) endsConnection(text string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.lastTag != "" && strings.Contains("\n"+text, "\n"+g.lastTag+" ")
}
