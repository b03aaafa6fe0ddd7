package proxysim

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/testsupport/imaptest"
)

// A gate makes the reports of new and expunged messages look like those of other servers. Its mu is held in
// all methods of this file.

// withoutRepeatedExists removes the EXISTS that the backend's server repeats at the start of IDLE. A node
// cannot rely on that, and it would hide a missed response.
func (g *gate) withoutRepeatedExists(text string) string {
	const idling = "+ idling\r\n"
	if !strings.Contains(text, idling) {
		return text
	}
	return strings.Replace(text, fmt.Sprintf("%s* %d EXISTS\r\n", idling, g.exists), idling, 1)
}

// countMessages follows the responses that change the number of messages. It returns the position behind the
// last one, or 0.
func (g *gate) countMessages(text string) (end int) {
	position := 0
	for line := range strings.Lines(text) {
		position += len(line)
		response, isUntagged := strings.CutPrefix(strings.TrimSpace(line), "* ")
		first, rest, _ := strings.Cut(response, " ")
		switch {
		case !isUntagged:
			continue
		case strings.HasPrefix(response, "OK [UIDNEXT "): // after the EXISTS of SELECT
			fmt.Sscanf(rest, "[UIDNEXT %d]", &g.uidNext)
			continue
		case rest == "EXISTS":
			count, _ := strconv.Atoi(first)
			g.uidNext += uint32(count) - g.exists
			g.exists = uint32(count)
		case rest == "EXPUNGE":
			g.exists--
		case first == "VANISHED" && !strings.HasPrefix(rest, "(EARLIER)"):
			for range imaptest.UIDs(rest) {
				g.exists--
			}
		default:
			continue
		}
		end = position
	}
	return end
}

// withHighestModSeq inserts the response code that Dovecot sends after it has reported new or expunged
// messages. The code promises that all changes are reported (RFC 7162 §6), so it is left out if another
// connection has added or removed messages meanwhile.
func (g *gate) withHighestModSeq(text string, position int) string {
	if g.mailbox == "" || strings.Contains(text, uidValidityCode) {
		return text
	}
	info := g.backend.lookup(g.account, g.mailbox)
	if info.UIDValidity != g.uidValidity || info.Counts.Messages != g.exists {
		return text
	}
	if uint32(info.Counts.UIDNext) != g.uidNext { // a MOVE within the mailbox keeps the number of messages
		return text
	}
	code := fmt.Sprintf("* OK [HIGHESTMODSEQ %d] Highest\r\n", info.ModSeq)
	return text[:position] + code + text[position:]
}
