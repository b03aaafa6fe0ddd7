package node

import (
	"errors"
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/mailbox"
)

// TestUpstreamMailRefused checks that mail for users of a backend is not stored, where they would
// never see it. A local user may have an alias in the backend's domain.
func TestUpstreamMailRefused(t *testing.T) {
	c := config.Default()
	c.Server.DataDir, c.Server.Hostname, c.Auth.Argon2Memory, c.Auth.Argon2Time = t.TempDir(), "test.example", 8<<10, 1
	c.Upstreams = []config.Upstream{{Name: "old", Address: "127.0.0.1:1", Users: []string{"*@old.example"}, Connections: 1}}
	n, _ := startQuiet(t, c)
	for _, u := range []mailbox.User{{Name: "ada@new.example", Aliases: []string{"info@old.example"}}, {Name: "bob@old.example"}} {
		if _, err := n.local.AddUser(t.Context(), u, nil); err != nil {
			t.Fatal(err)
		}
	}
	for to, refused := range map[string]bool{
		"ada@new.example": false, "info@old.example": false, "bob@old.example": true, "carol@old.example": true, "bob+x@old.example": true,
	} {
		err := n.lmtp.Deliver(t.Context(), to, "", strings.NewReader("Subject: hello\r\n\r\nx\r\n"))
		if errors.Is(err, lmtp.ErrElsewhere) != refused || err != nil && !refused {
			t.Errorf("mail for %s: %v", to, err)
		}
	}
}
