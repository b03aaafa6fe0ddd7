package node

import (
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/docstest"
)

// TestListenerOfManual: rebalancing counts each node with IMAP, although a listener gets no clients.
func TestListenerOfManual(t *testing.T) {
	blocks := docstest.Blocks(t, "../../docs/guides/event-system.md")
	i := slices.IndexFunc(blocks, func(b docstest.Block) bool { return b.Heading == "Join a cluster of proxies" })
	if i < 0 {
		t.Fatal("the guide has no configuration")
	}
	c, err := config.Parse("config.toml", []byte(blocks[i].Text))
	if err != nil {
		t.Fatal(err)
	}
	if !lacksIMAP(c) {
		t.Error("the listener offers IMAP")
	}
}
