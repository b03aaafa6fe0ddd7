//go:build unix

package clients

import (
	"testing"

	"github.com/starling-mail/starling/e2e"
)

// TestThunderbirdMeanwhile checks notifications that arrive while Thunderbird fetches a message.
// Thunderbird ignores them then, but must still show all changes. In 30 pairs of new messages, the
// second one arrives while Thunderbird fetches the first. Other messages are expunged on another
// node at such moments.
func TestThunderbirdMeanwhile(t *testing.T) {
	t.Parallel()
	e2e.Need(t, "python3", "thunderbird")
	nodes := e2e.StartCluster(t, 2, "1h")
	e2e.Thunderbird(t, "--imap", nodes[0].IMAP, "withdraw", nodes[1].IMAP, "pairs", nodes[1].IMAP)
}
