package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rs/zerolog"
)

// refusals counts refused attempts to connect, mostly for lack of a key of the cluster.
type refusals struct {
	streams atomic.Uint64 // in either direction
	gossip  atomic.Uint64 // packets and connections

	otherKey otherKey
}

// A tcpNetwork is the Network used in production: memberlist for gossip, TLS over TCP for streams.
type tcpNetwork struct {
	o       *Options
	times   *times
	log     zerolog.Logger
	id      *identity
	refused *refusals
	udp     udpFailures
	streams streamSet
	machine machine

	// ctx ends with Close.
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup

	listener net.Listener // nil before Listen
	keyring  *memberlist.Keyring
	keys     sync.Mutex // held while keys are replaced

	// Gossip sets these.
	delegate  Delegate
	transport *gossipTransport
	gossipLog *log.Logger
	list      atomic.Pointer[gossipList]

	replacing sync.Mutex // held while list is replaced or ended
	left      bool       // list is not replaced any more
}

var (
	_ advertiser     = (*tcpNetwork)(nil)
	_ messageNetwork = (*tcpNetwork)(nil)
	_ packetNetwork  = (*tcpNetwork)(nil)
)

func newTCPNetwork(o *Options, times *times, log zerolog.Logger, refused *refusals) (*tcpNetwork, error) {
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
	advertised, err := t.firstAddress(ctx)
	if err != nil {
		return err
	}
	var keys [][]byte
	for _, k := range t.o.Keys {
		keys = append(keys, k[:])
	}
	t.keyring, err = memberlist.NewKeyring(keys, keys[0])
	if err != nil {
		return err
	}
	t.delegate = d
	t.gossipLog = newGossipLogger(t.ctx, t.log, t.refused, &t.udp)
	t.transport, err = newGossipTransport(t.ctx, t.bound(), t.gossipLog)
	if err != nil {
		return err
	}
	t.work.Go(t.transport.receive)
	t.work.Go(t.transport.receivePackets)
	list, err := t.newList(advertised)
	if err != nil {
		t.cancel() // no goroutine accepts connections any more
		return errors.Join(err, t.transport.Shutdown())
	}
	t.list.Store(list)
	if t.listener != nil {
		t.work.Go(func() { t.accept(d) })
	}
	return nil
}

// Join implements Network.
func (t *tcpNetwork) Join(at netip.AddrPort) error {
	_, err := t.list.Load().Join([]string{at.String()})
	return cmp.Or(errors.Unwrap(err), err) // the cause alone, because memberlist's list of errors has several lines
}

// SendMessage implements messageNetwork. See gossipConn.Close for the order of messages.
func (t *tcpNetwork) SendMessage(to Member, b []byte) error {
	return t.list.Load().SendReliable(gossipNode(to), b)
}

// SendPacket implements packetNetwork.
func (t *tcpNetwork) SendPacket(to Member, b []byte) error {
	return t.list.Load().SendBestEffort(gossipNode(to), b)
}

// gossipNode returns a member as memberlist addresses it.
func gossipNode(m Member) *memberlist.Node {
	return &memberlist.Node{Name: m.Name, Addr: m.Gossip.Addr().AsSlice(), Port: m.Gossip.Port()}
}

// Update implements Network.
func (t *tcpNetwork) Update(timeout time.Duration) error {
	return repeatUpdate(t.ctx, timeout, t.updateOnce)
}

func (t *tcpNetwork) updateOnce(timeout time.Duration) error {
	list := t.list.Load()
	stop := t.hurry(list)
	defer stop()
	return list.UpdateNode(timeout)
}

// firstUpdateWait is enough for the four rounds of gossip that spread an update.
const firstUpdateWait = 5 * maxGossipInterval

// repeatUpdate calls update with growing timeouts until it succeeds, the limit is used up, or ctx ends.
//
// One long wait would not do: memberlist's UpdateNode misses the end of a broadcast that is finished
// before it begins to wait. It also waits in vain if the last other member leaves, or if a refutation
// overtakes the update, which is then dropped.
func repeatUpdate(ctx context.Context, limit time.Duration, update func(timeout time.Duration) error) error {
	for wait := firstUpdateWait; ; wait *= 2 {
		err := update(min(wait, limit))
		limit -= wait
		if err == nil || limit <= 0 || ctx.Err() != nil {
			return err
		}
	}
}

// Leave implements Network.
func (t *tcpNetwork) Leave(timeout time.Duration) error {
	t.replacing.Lock()
	defer t.replacing.Unlock()
	t.left = true
	list := t.list.Load()
	stop := t.hurry(list)
	defer stop()
	return list.Leave(timeout)
}

// SetKeys implements Network.
func (t *tcpNetwork) SetKeys(keys []Key) (closed int, err error) {
	t.keys.Lock()
	defer t.keys.Unlock()
	if err := t.id.setKeys(keys); err != nil {
		return 0, err
	}
	for _, k := range keys {
		if err := t.keyring.AddKey(k[:]); err != nil {
			return 0, err
		}
	}
	if err := t.keyring.UseKey(keys[0][:]); err != nil {
		return 0, err
	}
	// GetKeys returns the keyring's own slice, whose items RemoveKey shifts.
	for _, old := range slices.Clone(t.keyring.GetKeys()) {
		if !slices.Contains(keys, Key(old)) {
			if err := t.keyring.RemoveKey(old); err != nil {
				return 0, err
			}
		}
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
	err = t.closeList()
	if t.listener != nil {
		if closed := t.listener.Close(); !errors.Is(closed, net.ErrClosed) {
			err = errors.Join(err, closed)
		}
	}
	t.work.Wait()
	return err
}

// A tlsStream is an authenticated stream.
type tlsStream struct {
	*tls.Conn
	network *tcpNetwork
	keys    [2]Key // shown by this end and by the other end
}

// valid reports whether the cluster still has both keys of the stream.
func (s *tlsStream) valid() bool { return s.network.id.has(s.keys[0]) && s.network.id.has(s.keys[1]) }

// Close closes the TCP connection directly. Closing TLS would wait until its last message is
// written.
func (s *tlsStream) Close() error {
	s.NetConn().Close()
	s.network.streams.remove(s)
	return nil
}

// A streamSet has the open streams in both directions.
type streamSet struct {
	mu   sync.Mutex
	open map[*tlsStream]bool
}

func (set *streamSet) add(s *tlsStream) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.open == nil {
		set.open = make(map[*tlsStream]bool)
	}
	set.open[s] = true
}

func (set *streamSet) remove(s *tlsStream) {
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.open, s)
}

func (set *streamSet) list() []*tlsStream {
	set.mu.Lock()
	defer set.mu.Unlock()
	return slices.Collect(maps.Keys(set.open))
}

// errNode is returned if the other end of a stream is not the expected node.
var errNode = errors.New("another node answers at this address")

// Dial implements Network.
func (t *tcpNetwork) Dial(ctx context.Context, to Member) (Stream, error) {
	config, shown := t.id.config(to.Name)
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", to.Stream)
	if err != nil {
		return nil, err
	}
	s, err := t.authenticate(ctx, tls.Client(raw, config), shown, func(name string) error {
		if name != to.Name {
			return errNode
		}
		return nil
	})
	if err != nil {
		raw.Close()
		t.refused.streams.Add(1)
		return nil, err
	}
	return s, nil
}

// authenticate does the TLS handshake. The function check decides whether the name of the other end
// is right.
func (t *tcpNetwork) authenticate(ctx context.Context, c *tls.Conn, shown Key, check func(name string) error) (*tlsStream, error) {
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	name, key, err := t.id.peer(c.ConnectionState())
	if err != nil {
		return nil, err
	}
	if err := check(name); err != nil {
		return nil, err
	}
	s := &tlsStream{c, t, [2]Key{shown, key}}
	t.streams.add(s)
	// This check must follow the registration. So if a key is removed at the same time, either this
	// check or SetKeys closes the stream.
	if !s.valid() {
		s.Close()
		return nil, errPeer
	}
	return s, nil
}
