package cluster

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/starling-mail/starling/internal/base/pause"
)

// roundSize is the largest number of bytes that a member gets in one round. The rounds of several
// nodes must fit into its socket's buffer. In a LAN, this allows about 13,000 hints a second.
const roundSize = 16 * maxPacket

// sendRounds sends the queued broadcasts until ctx ends. After a quiet time, a broadcast leaves at
// once. Further ones gather during the pause after a round, and share packets. memberlist's own
// rounds have only one packet for each of three members, and cost CPU time also while nothing happens.
func (bc *broadcaster) sendRounds(ctx context.Context, network packetNetwork) {
	random := rand.New(rand.NewPCG(bc.node.instance, 0))
	for {
		select {
		case <-bc.queue.ready:
		case <-ctx.Done():
			return
		}
		for bc.sendRound(network, random) {
			if pause.Sleep(ctx, bc.node.times.gossip) != nil {
				return
			}
		}
	}
}

// sendRound sends the same broadcasts to some members. It returns false if the queue was empty.
func (bc *broadcaster) sendRound(network packetNetwork, random *rand.Rand) bool {
	if waiting, _ := bc.queue.figures(); waiting == 0 {
		return false
	}
	receivers := chooseReceivers(bc.node.Members(), random)
	if len(receivers) == 0 {
		bc.queue.discard()
		return false
	}
	frames := bc.queue.take(packetOverhead, roundSize, len(receivers))
	packets := packetsOf(frames)
	for _, member := range receivers {
		for _, packet := range packets {
			err := network.SendPacket(member, packet)
			if err != nil {
				bc.node.log.Debug().Err(err).Str("peer", member.Name).Msg("cannot send broadcasts to a node")
				break
			}
		}
	}
	return true
}

// chooseReceivers returns the members that get a round: in a small cluster all others, and in a large
// one a random choice. It changes members.
func chooseReceivers(members []Member, random *rand.Rand) []Member {
	most := copies(len(members))
	others := slices.DeleteFunc(members, func(m Member) bool { return m.Self })
	if len(others) <= most {
		return others
	}
	random.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return others[:most]
}
