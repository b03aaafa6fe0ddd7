package node

import (
	"context"
	"io"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/config"
)

// TestDeadLetters: an administrator can see frames from another node that could not be read.
func TestDeadLetters(t *testing.T) {
	key := cluster.NewKey()
	c := config.Default()
	c.Server.DataDir = t.TempDir()
	c.Cluster.Enabled, c.Cluster.Name, c.Cluster.Profile = true, "n1", "local"
	c.Cluster.Gossip, c.Cluster.Stream = "127.0.0.1:0", "127.0.0.1:0"
	c.Cluster.KeysFile = c.Server.DataDir + "/cluster.keys"
	if err := os.WriteFile(c.Cluster.KeysFile, []byte(key.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	n, _ := startQuiet(t, c)

	other := memberlist.DefaultLocalConfig()
	other.Name, other.Label, other.SecretKey = "n2", "starling/"+c.Cluster.ClusterName, key[:]
	other.BindAddr, other.BindPort, other.LogOutput = "127.0.0.1", 0, io.Discard
	gossip, err := memberlist.Create(other)
	if err != nil {
		t.Fatal(err)
	}
	defer gossip.Shutdown()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	var letters []admin.DeadLetter
	for ; len(letters) == 0; <-tick.C { // a packet may be lost
		if ctx.Err() != nil {
			t.Fatal("no dead letter was recorded")
		}
		if err := gossip.SendToAddress(memberlist.Address{Addr: n.member.GossipAddress().String()}, []byte("\x01mrubbish")); err != nil {
			t.Fatal(err)
		}
		status, err := n.admin.Do(t.Context(), admin.GetCluster{})
		if err != nil {
			t.Fatal(err)
		}
		letters = status.DeadLetters
	}
	if l := letters[0]; l.From != "gossip" || string(l.Bytes) != "\x01mrubbish" || l.Size != 9 || l.Error == "" || time.Since(l.At) > time.Hour {
		t.Errorf("%+v", l)
	}
}
