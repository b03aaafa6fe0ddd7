// Package gossip is the cluster's use of hashicorp/memberlist: it finds the members, and carries datagrams and
// reliable messages to them. No other package imports memberlist.
package gossip

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/starling-mail/starling/internal/telemetry/datagrams"
)

// A Network is this node's membership. Any goroutine may use it.
type Network struct {
	o         Options
	delegate  Delegate
	keyring   *memberlist.Keyring
	transport *transport
	logger    *log.Logger
	list      atomic.Pointer[memberList]
	refused   refusals
	udp       udpFailures

	// ctx ends with Close.
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup

	replacing sync.Mutex // held while list is replaced or ended
	left      bool       // list is not replaced any more
}

// Start makes the node a member, at first of a cluster of its own. The Network calls d until Close.
func Start(o Options, advertised netip.Addr, d Delegate) (*Network, error) {
	keyring, err := memberlist.NewKeyring(o.Keys, o.Keys[0])
	if err != nil {
		return nil, err
	}
	n := &Network{o: o, delegate: d, keyring: keyring}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.logger = newLogger(n.ctx, o.Log, &n.refused, &n.udp)
	n.transport, err = newTransport(n.ctx, o.Bound, n.logger)
	if err != nil {
		n.cancel()
		return nil, err
	}
	n.work.Go(n.transport.receive)
	n.work.Go(n.transport.receivePackets)
	list, err := n.newList(advertised)
	if err != nil {
		n.cancel() // no goroutine accepts connections any more
		err = errors.Join(err, n.transport.Shutdown())
		n.work.Wait()
		return nil, err
	}
	n.list.Store(list)
	return n, nil
}

// Join exchanges the lists of members with the node that gossips at this address.
func (n *Network) Join(at netip.AddrPort) error {
	_, err := n.list.Load().Join([]string{at.String()})
	return cmp.Or(errors.Unwrap(err), err) // the cause alone, because memberlist's list of errors has several lines
}

// SendMessage passes b to Delegate.Gossiped of a member by TCP. See outboundConn.Close for the order of messages.
func (n *Network) SendMessage(name string, at netip.AddrPort, b []byte) error {
	return n.list.Load().SendReliable(nodeAt(name, at), b)
}

// SendPacket passes b to Delegate.Gossiped of a member by UDP.
func (n *Network) SendPacket(name string, at netip.AddrPort, b []byte) error {
	return n.list.Load().SendBestEffort(nodeAt(name, at), b)
}

// nodeAt returns a member as memberlist addresses it.
func nodeAt(name string, at netip.AddrPort) *memberlist.Node {
	return &memberlist.Node{Name: name, Addr: at.Addr().AsSlice(), Port: at.Port()}
}

// Update distributes the current result of Delegate.Meta.
func (n *Network) Update(timeout time.Duration) error {
	return repeatUpdate(n.ctx, timeout, n.updateOnce)
}

func (n *Network) updateOnce(timeout time.Duration) error {
	list := n.list.Load()
	stop := n.hurry(list)
	defer stop()
	return list.UpdateNode(timeout)
}

// firstUpdateWait is enough for the four rounds of gossip that spread an update.
const firstUpdateWait = 5 * maxInterval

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

// Leave tells the other nodes that this node is leaving.
func (n *Network) Leave(timeout time.Duration) error {
	n.replacing.Lock()
	defer n.replacing.Unlock()
	n.left = true
	list := n.list.Load()
	stop := n.hurry(list)
	defer stop()
	return list.Leave(timeout)
}

// SetKeys replaces Options.Keys. One goroutine at a time may call it.
func (n *Network) SetKeys(keys [][]byte) error {
	for _, key := range keys {
		if err := n.keyring.AddKey(key); err != nil {
			return err
		}
	}
	if err := n.keyring.UseKey(keys[0]); err != nil {
		return err
	}
	// GetKeys returns the keyring's own slice, whose items RemoveKey shifts.
	for _, old := range slices.Clone(n.keyring.GetKeys()) {
		if slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			continue
		}
		if err := n.keyring.RemoveKey(old); err != nil {
			return err
		}
	}
	return nil
}

// Stats describe the faults that gossip has met.
type Stats struct {
	Refused    uint64     // packets and connections from outside the cluster
	OtherKey   netip.Addr // a recent sender whose gossip no key decrypts
	WithoutUDP []string   // the sorted names of the members that answer probes only by TCP
}

// Stats returns the present figures.
func (n *Network) Stats() Stats {
	return Stats{Refused: n.refused.count.Load(), OtherKey: n.refused.otherKey.recent(), WithoutUDP: n.udp.members()}
}

// Datagrams returns the recent UDP traffic with the member at an address.
func (n *Network) Datagrams(member netip.AddrPort) datagrams.Counts {
	return n.transport.datagrams.Of(member)
}

// Close ends gossip, and waits for its goroutines.
func (n *Network) Close() error {
	n.cancel()
	err := n.closeList()
	n.work.Wait()
	return err
}
