//go:build unix

package newmail

import (
	"encoding/base64"
	"fmt"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/dovecot"
)

// TestLeaveWaitsForWebhooks: only the node that has noticed a change on a backend has its event.
func TestLeaveWaitsForWebhooks(t *testing.T) {
	t.Parallel()
	h := &hookReceiver{t: t, seen: make(map[string]bool)}
	receiver := httptest.NewServer(h)
	t.Cleanup(receiver.Close)
	d := e2e.StartDovecot(t, dovecot.Config{Services: true}, "ada")
	p := e2e.FolderPlan(t, 1, d.IMAP, nil, nil)
	p.Settings["events"] = map[string]any{"retry_base": "20ms", "retry_max": "100ms"}
	n := p.Start(t)[0]
	e2e.Must(t, n.Close())
	text, err := os.ReadFile(n.ConfigFile)
	e2e.Must(t, err)
	const table = "\n[[webhook]]\nname = 'crm'\nurl = %q\nsecret = 'whsec_%s'\nkinds = ['messages.added']\nwait_for_receiver = true\n"
	text = fmt.Appendf(text, table, receiver.URL, base64.StdEncoding.EncodeToString(e2e.HookKey))
	e2e.Must(t, os.WriteFile(n.ConfigFile, text, 0o600))
	e2e.Must(t, n.Start(t.Context()))

	h.set(true)
	client := e2e.Idling(t, n, true)
	e2e.DeliverAt(t, d.LMTP, "ada", e2e.Mail("pending"))
	client.Hear(t, "* 1 EXISTS", "")
	output := make(chan string)
	go func() {
		out, err := n.Run(t.Context(), "", "cluster", "leave", "--delay", "1ms")
		output <- fmt.Sprint(out, err)
	}()
	client.Hear(t, "* BYE", "")
	h.set(true) // counts the attempts anew
	e2e.Within(t, e2e.Soon, "the node goes on trying", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.asked > 20
	})
	h.set(false)
	e2e.WantOutput(t, <-output, "waiting until webhooks have got")
	h.awaitAdded(t, []string{"1"})
}
