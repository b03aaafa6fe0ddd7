package node

import (
	"context"
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/events/durable"
)

// TestDevicesWithoutServer: a subcommand cannot ask backends, so it checks only the names.
func TestDevicesWithoutServer(t *testing.T) {
	n := bareNode(config.Default(), zerolog.Nop())
	if _, err := n.upstreamMailbox(t.Context(), "ada", "INBOX"); err != nil || !n.canWatch("ada") {
		t.Error(err)
	}
}

// TestListIsReadAgain: the second reading joins no group again. A node that does not lead leaves
// the positions of other watches alone, since its list may be out of date.
func TestListIsReadAgain(t *testing.T) {
	t.Parallel()
	s := newTestSite(t)
	n, _ := startQuiet(t, s.configure(`upstream = [{ name = "far", address = "127.0.0.1:1", users = ["*@far.example"] }]`))
	if n.canWatch("local@example.org") {
		t.Error("a local user can be watched")
	}

	w := &watches{n: n.eventStage, served: true} // without a store
	s.must(w.prune(t.Context()))
	s.must(n.runner.Serve(durable.Group{Name: "watch", Handle: func(context.Context, durable.Delivery) error { return nil }}))
	s.must(w.serve())
}

func TestWatchWithPassword(t *testing.T) {
	login, err := new(watches).credentialsOf(config.Watch{Password: "secret"})
	if err != nil || login != (watchLogin{password: "secret"}) {
		t.Errorf("%+v, %v", login, err)
	}
}
