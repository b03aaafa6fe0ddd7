package gossip

import (
	"net/netip"
	"sync"
	"testing"

	"github.com/hashicorp/memberlist"

	"github.com/starling-mail/starling/internal/telemetry/datagrams"
)

// TestDatagramsAreCounted: both ends count a datagram under the other's gossip address.
func TestDatagramsAreCounted(t *testing.T) {
	var receiving sync.WaitGroup
	t.Cleanup(receiving.Wait)
	start := func() (*transport, netip.AddrPort) {
		one, err := newTransport(t.Context(), netip.MustParseAddrPort("127.0.0.1:0"), nil)
		if err != nil {
			t.Fatal(err)
		}
		receiving.Go(one.receivePackets)
		t.Cleanup(func() { one.Shutdown() })
		return one, netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(one.GetAutoBindPort()))
	}
	sender, from := start()
	receiver, to := start()
	if _, err := sender.WriteToAddress(make([]byte, 1000), memberlist.Address{Addr: to.String()}); err != nil {
		t.Fatal(err)
	}
	<-receiver.PacketCh()
	sent, received := sender.datagrams.Of(to).Sent, receiver.datagrams.Of(from).Received
	if sent != received || sent == (datagrams.Sizes{}) {
		t.Errorf("sent %v, received %v", sent, received)
	}
}
