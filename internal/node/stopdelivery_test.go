package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/frontend/ending"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestStopAwaitsDeliverCommand: the backend takes longer to store the mail than other subcommands may run.
func TestStopAwaitsDeliverCommand(t *testing.T) {
	t.Parallel()
	backend := startFakeBackend(t, "127.0.0.1", "0")
	keys := fmt.Sprintf("address = '%s'\nlmtp = ':%s'\n", backend.imap, backend.lmtpPort())
	s := runDeliveringProxy(t, keys, "", cluster.Key{})
	settings := s.config.Load().Server
	backend.afterDot.Store(new(func() {
		go s.stop() // the test's cleanup waits for it
		testwait.Pace(t.Context(), settings.ShutdownTimeout+2*ending.GoodbyeTime)
	}))
	client, err := admin.Dial(t.Context(), settings.ControlSocket)
	s.must(err)
	defer client.Close()

	err = client.Deliver(t.Context(), "user@example.org", "", strings.NewReader("\r\ntext\r\n"))
	_, messages := backend.seen()
	if err != nil || messages != 1 {
		t.Errorf("got %v and %d messages, want success and one message", err, messages)
	}
}
