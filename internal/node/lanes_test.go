package node

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// TestTwoWritesOnEachLane: the backend reports nothing by itself, so only the cluster can notify.
func TestTwoWritesOnEachLane(t *testing.T) {
	t.Parallel()
	for _, lane := range []string{config.LaneStreams, config.LaneBroadcast} {
		t.Run(lane, func(t *testing.T) {
			t.Parallel()
			keys := filepath.Join(t.TempDir(), "cluster.keys")
			write(t, keys, cluster.NewKey().String())
			const table = `cluster = { enabled = true, gossip = "127.0.0.1:0", stream = "127.0.0.1:0", profile = "local", ` +
				`keys_file = %q, lanes = [%q], name = %q, join = %q }`
			first := runRelaySite(t, false, fmt.Sprintf(table, keys, lane, "n1", []string{}))
			join := []string{first.member.Members()[0].Gossip.String()}
			second := runRelaySite(t, false, fmt.Sprintf(table, keys, lane, "n2", join))
			testwait.Until(t, "the nodes have met", func() bool {
				return len(first.member.Peers().Others()) == 1 && len(second.member.Peers().Others()) == 1
			})

			writer, reader := first.selecting("Work"), second.idling("Work")
			for _, number := range []string{"1", "2"} {
				writer.pass("a STORE "+number+` +FLAGS.SILENT (\Seen)`, "a OK stored")
				reader.refresh("* " + number + ` FETCH (FLAGS (\Seen))`)
			}
		})
	}
}
