package cluster

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster/internal/gossip"
	"github.com/starling-mail/starling/internal/telemetry/datagrams"
)

// A tcpNetwork is the Network used in production: memberlist for gossip, TLS over TCP for streams.
type tcpNetwork struct {
	o       *Options
	times   *times
	log     zerolog.Logger
	id      *identity
	refused *atomic.Uint64 // streams in either direction, mostly for lack of a key of the cluster
	streams streamSet
	machine machine

	// ctx ends with Close.
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup

	listener net.Listener // nil before Listen
	keys     sync.Mutex   // held while keys are replaced

	gossip     atomic.Pointer[gossip.Network] // nil before Gossip
	advertised candidate                      // after Gossip, only for readvertise
}

var (
	_ advertiser     = (*tcpNetwork)(nil)
	_ messageNetwork = (*tcpNetwork)(nil)
	_ packetNetwork  = (*tcpNetwork)(nil)
)

func newTCPNetwork(o *Options, times *times, log zerolog.Logger, refused *atomic.Uint64) (*tcpNetwork, error) {
	id, err := newIdentity(o.Name, o.Cluster, o.Keys)
	if err != nil {
		return nil, err
	}
	t := &tcpNetwork{o: o, times: times, log: log, id: id, refused: refused, machine: machine{machineAddresses, source}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t, nil
}

// Listen implements Network.
func (t *tcpNetwork) Listen(ctx context.Context) (address string, err error) {
	t.listener, err = new(net.ListenConfig).Listen(ctx, "tcp", t.o.Stream)
	if err != nil {
		return "", err
	}
	return cmp.Or(t.o.AdvertiseStream, t.listener.Addr().String()), nil
}

// Gossip implements Network.
func (t *tcpNetwork) Gossip(ctx context.Context, d Delegate) (err error) {
	t.advertised, err = t.firstAddress(ctx)
	if err != nil {
		return err
	}
	network, err := gossip.Start(t.gossipOptions(), t.advertised.address, d)
	if err != nil {
		return err
	}
	t.gossip.Store(network)
	if t.listener != nil {
		t.work.Go(func() { t.accept(d) })
	}
	return nil
}

var gossipProfiles = map[Profile]gossip.Profile{LAN: gossip.LAN, WAN: gossip.WAN, Local: gossip.Local}

func (t *tcpNetwork) gossipOptions() gossip.Options {
	o := gossip.Options{
		Name:          t.o.Name,
		Cluster:       t.o.Cluster,
		Keys:          keyBytes(t.o.Keys),
		Bound:         t.bound(),
		Profile:       gossipProfiles[t.o.Profile],
		HasStreams:    t.o.Lanes.has(Streams),
		StreamTimeout: t.times.timeout,
		HurryInterval: t.times.gossip,
		Log:           t.log,
	}
	if configured, err := netip.ParseAddrPort(t.o.AdvertiseGossip); err == nil {
		o.AdvertisedPort = configured.Port()
	}
	return o
}

func keyBytes(keys []Key) (list [][]byte) {
	for _, k := range keys {
		list = append(list, k[:])
	}
	return list
}

// Join implements Network.
func (t *tcpNetwork) Join(at netip.AddrPort) error { return t.gossip.Load().Join(at) }

// SendMessage implements messageNetwork.
func (t *tcpNetwork) SendMessage(to Member, b []byte) error {
	return t.gossip.Load().SendMessage(to.Name, to.Gossip, b)
}

// SendPacket implements packetNetwork.
func (t *tcpNetwork) SendPacket(to Member, b []byte) error {
	return t.gossip.Load().SendPacket(to.Name, to.Gossip, b)
}

// Update implements Network.
func (t *tcpNetwork) Update(timeout time.Duration) error { return t.gossip.Load().Update(timeout) }

// Leave implements Network.
func (t *tcpNetwork) Leave(timeout time.Duration) error { return t.gossip.Load().Leave(timeout) }

// SetKeys implements Network.
func (t *tcpNetwork) SetKeys(keys []Key) (closed int, err error) {
	t.keys.Lock()
	defer t.keys.Unlock()
	if err := t.id.setKeys(keys); err != nil {
		return 0, err
	}
	if err := t.gossip.Load().SetKeys(keyBytes(keys)); err != nil {
		return 0, err
	}
	for _, s := range t.streams.list() {
		if !s.valid() {
			s.Close()
			closed++
		}
	}
	return closed, nil
}

// Close implements Network.
func (t *tcpNetwork) Close() (err error) {
	t.cancel()
	if network := t.gossip.Load(); network != nil {
		err = network.Close()
	}
	if t.listener != nil {
		if closed := t.listener.Close(); !errors.Is(closed, net.ErrClosed) {
			err = errors.Join(err, closed)
		}
	}
	t.work.Wait()
	return err
}

// gossip returns nil before Start, and with Options.Network.
func (n *Node) gossip() *gossip.Network {
	if t, ok := n.network.(*tcpNetwork); ok {
		return t.gossip.Load()
	}
	return nil
}

// Datagrams returns the recent UDP traffic with the member at a gossip address. Its type serves
// Starling's own diagnosis, and may change.
func (n *Node) Datagrams(member netip.AddrPort) datagrams.Counts {
	network := n.gossip()
	if network == nil {
		return datagrams.Counts{}
	}
	return network.Datagrams(member)
}
