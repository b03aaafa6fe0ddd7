package node

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/mailbox"
)

// TestQuotaNotice fills an account to 80 % of its limit: the user gets one message.
func TestQuotaNotice(t *testing.T) {
	c := config.Default()
	c.Server.DataDir, c.Server.Hostname, c.Auth.Argon2Memory, c.Auth.Argon2Time = t.TempDir(), "test.example", 8<<10, 1
	c.Quota.DefaultMessages = 10
	c.Quota.WarningMessage = filepath.Join(c.Server.DataDir, "warning.txt")
	if err := os.WriteFile(c.Quota.WarningMessage, []byte("From: Help <help@example.org>\nSubject: {{.Percent}} % reached\n\n{{.Usage}} of {{.Limit}} {{.Resource}}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n, _ := startQuiet(t, c)
	u, err := n.local.AddUser(t.Context(), mailbox.User{Name: "alice"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	arrived := make(chan mailbox.Event, 100)
	n.bus.Listen(&eventbus.Listener{Scope: eventbus.Cluster, Delivery: eventbus.Async, Handle: func(events []mailbox.Event) error {
		for _, e := range events {
			if e.Change != nil {
				arrived <- e
			}
		}
		return nil
	}})
	for i := range 8 {
		if err := n.lmtp.Deliver(t.Context(), "alice", "", strings.NewReader(fmt.Sprintf("Subject: %d\r\n\r\nx\r\n", i))); err != nil {
			t.Fatal(err)
		}
	}
	for (<-arrived).Change.Counts.Messages < 9 {
	}
	inbox, err := n.local.Lookup(t.Context(), u.Account, mailbox.Inbox)
	if err != nil {
		t.Fatal(err)
	}
	b, err := n.local.Body(t.Context(), inbox.ID, 9)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	text := make([]byte, b.Size())
	if _, err := b.ReadAt(text, 0); err != nil && err.Error() != "EOF" {
		t.Fatal(err)
	}
	if !bytes.Contains(text, []byte("Subject: 80 % reached\r\n\r\n8 of 10 messages\r\n")) {
		t.Errorf("the warning is %q", text)
	}
}
