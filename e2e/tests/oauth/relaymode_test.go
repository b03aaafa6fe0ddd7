//go:build unix

package oauth

import (
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/oidc"
)

// TestRelayedBridge lets mbsync use the OAuth bridge with mode = "relay", beside a watch. The end of the
// grant ends the sessions.
func TestRelayedBridge(t *testing.T) {
	e2e.Need(t, "mbsync")
	t.Parallel()
	provider := oidc.Start(t, 0)
	d := provider.StartDovecot(dovecot.Config{Users: []string{e2e.User}}, nil)
	hooks, dir := e2e.NewNoticeLog(t, "127.0.0.1"), t.TempDir()
	settings := grantSettings(provider, d)
	maps.Copy(settings["upstream"]["cloud"].(map[string]any), map[string]any{"mode": "relay"})
	settings["webhook"] = map[string]any{"all": hooks.Table(true, "messages.added", "watch")}
	settings["watch"] = map[string]any{"1": map[string]any{"users": []string{e2e.User}}}
	n, err := node.New(e2e.Binary, t.TempDir(), settings)
	e2e.Must(t, err)
	e2e.Serve(t, n)
	putGrant(t, provider, n)
	secret := issuePassword(t, n, "mbsync")
	idle := idleWithAppPassword(t, n, secret)
	hooks.AwaitKind(t, 1, "watch.started")

	saveAtDovecot(t, d, e2e.User, "through the relay")
	idle.Until(t, "* 1 EXISTS")
	hooks.AwaitMail(t, "INBOX", "through the relay")
	inbox := filepath.Join(dir, "INBOX")
	rc := fmt.Sprintf(oldMbsyncrc, e2e.Port(n.IMAP), e2e.User, strconv.Quote(secret), inbox)
	e2e.Run(t, "mbsync", "-c", e2e.WriteFile(t, dir, "mbsyncrc", rc), "inbox")
	if copied, _ := filepath.Glob(inbox + "/*/*U=*"); len(copied) != 1 {
		t.Errorf("mbsync has copied %q, want one message", copied)
	}

	e2e.Administer(t, n, "", "oauth", "remove", e2e.User)
	idle.Until(t, "* BYE")
}
