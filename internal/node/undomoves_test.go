package node

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
)

// TestUndoListOfMoves: users who were never moved get no record, and neither do their domains.
func TestUndoListOfMoves(t *testing.T) {
	t.Parallel()
	a, b := startFakeBackend(t, "127.0.0.1", "0").imap, startFakeBackend(t, "127.0.0.1", "0").imap
	s := runDeliveringProxy(t, fmt.Sprintf("servers = ['%s', '%s']\nkeep_together = 'domain'\n", a, b), "", cluster.Key{})
	moved := []string{"ada@one.example", "bob@two.example"}
	for _, user := range moved {
		administer(s, admin.MoveToServer{User: user, To: b})
	}
	administer(s, admin.MoveToServer{User: "eve@never.example"})
	dropped := administer(s, admin.DropDecisions{Users: []string{"Ada@one.example", moved[0], moved[1], "zed@never.example", ""}})
	if len(dropped.Refused) != 1 || dropped.Refused[""] == "" {
		t.Errorf("refused: %v", dropped.Refused)
	}
	for _, user := range append(moved, "colleague@one.example") {
		if server := administer(s, admin.ServerOf{User: user}); server.Moved != "" {
			t.Errorf("%s is still moved to %s", user, server.Moved)
		}
	}
	file, err := os.ReadFile(s.path("servers.json"))
	s.must(err)
	if strings.Contains(string(file), "never.example") || strings.Contains(string(file), b) {
		t.Errorf("the decisions are %s", file)
	}
}
