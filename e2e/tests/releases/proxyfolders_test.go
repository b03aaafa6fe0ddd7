//go:build unix

package releases

import (
	"fmt"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
)

// TestProxyFoldersBesideRelease: a node of a release and a new one watch folders for each other.
func TestProxyFoldersBesideRelease(t *testing.T) {
	t.Parallel()
	d := e2e.StartDovecot(t, dovecot.Config{Services: true, NoSync: true}, "ada")
	p := e2e.FolderPlan(t, 2, d.IMAP, map[string]any{"lmtp": d.LMTP}, map[string]any{"poll_min": "1h", "poll_max": "1h"})
	lmtp := e2e.FreeOn(t, 1)
	p.Spots[0].Settings = node.Settings{"listen": {"lmtp": lmtp}}
	p.Spots[1].Binary = e2e.BuildRelease(t, e2e.PreviousRelease)
	nodes := p.Start(t)
	direct := e2e.RawSession(t, d.IMAP, "ada")
	folders := []string{"INBOX", "INBOX"}
	for i := range 8 {
		folder := fmt.Sprint("F", i)
		direct.Succeed(t, "CREATE "+folder)
		folders = append(folders, folder, folder)
	}
	clients := e2e.IdleInFolders(t, nodes, folders)
	e2e.DeliverAt(t, lmtp, e2e.User, e2e.Mail("new")) // an older node may not know the hint
	for i := 2; i < len(folders); i += 2 {
		direct.AppendMail(t, folders[i])
	}
	for _, c := range clients {
		c.Until(t, "* 1 EXISTS")
	}
}
