package upstream

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/eventbus"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/clustertest"
	"github.com/starling-mail/starling/mailbox"
)

// A clusterNode is a node of a real cluster on a simulated network.
type clusterNode struct {
	*testNode
	*cluster.Node
	name    string
	session *liveSession
}

// A clusterNode is itself the Receiver and the Feed of its cluster.Node, as in cmd/imapd.
func (r *clusterNode) Receive(events []mailbox.Event)      { r.bus.Receive(events) }
func (r *clusterNode) Lost(keys ...eventbus.Key)           { r.bus.Lost(keys...) }
func (r *clusterNode) Compare()                            { r.bus.Compare() }
func (r *clusterNode) End(context.Context) (string, error) { return "", nil }
func (r *clusterNode) Read(_ context.Context, _ string, _ int) ([]mailbox.Event, string, error) {
	return nil, "", nil
}

// takeover is the value of StoreOptions.Takeover on each clusterNode.
const takeover = 500 * time.Millisecond

// startClusterNode starts a node with a session of the mailbox.
func startClusterNode(t *testing.T, network *clustertest.Network, number int, addr, mailbox string) *clusterNode {
	t.Helper()
	r := &clusterNode{name: fmt.Sprint("n", number)}
	gossip := func(number int) string { return fmt.Sprintf("10.0.0.%d:7946", number) }
	var err error
	r.Node, err = cluster.New(cluster.Options{
		Name: r.name, Cluster: "test", Keys: []cluster.Key{{1}}, Gossip: gossip(number), Stream: gossip(number), Profile: cluster.Local,
		Join: []string{gossip(1), gossip(2), gossip(3)}, Network: network.Endpoint(r.name, number), Receiver: r, Feed: r,
		Lanes:          cluster.Streams, // broadcasts could bypass broken streams
		RepairInterval: takeover, Log: zerolog.Nop(),
		Answer: func(ctx context.Context, from string, request []byte) ([]byte, error) {
			return r.store.Answer(ctx, from, request)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	r.testNode = newTestNode(t, addr, func(o *StoreOptions) {
		o.Peers, o.Takeover = r.Peers(), takeover
		o.Servers[0].BackoffMin, o.Servers[0].BackoffMax = 20*time.Millisecond, 200*time.Millisecond
	})
	disconnect := r.bus.Connect(r)
	if err := r.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		disconnect()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if err := r.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	r.session = r.open(r.box(mailbox))
	return r
}

// A breakableLink forwards connections to a server until the link is closed.
type breakableLink struct {
	to string
	ln net.Listener

	mu    sync.Mutex
	shut  bool
	conns map[net.Conn]struct{}
}

func newBreakableLink(t *testing.T, to string) *breakableLink {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &breakableLink{to: to, ln: ln, conns: map[net.Conn]struct{}{}}
	var work sync.WaitGroup
	work.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			work.Go(func() { d.pass(c) })
		}
	})
	t.Cleanup(func() {
		ln.Close()
		d.close(true)
		work.Wait()
	})
	return d
}

func (d *breakableLink) addr() string { return d.ln.Addr().String() }

// pass forwards data in both directions until one end closes.
func (d *breakableLink) pass(in net.Conn) {
	defer in.Close()
	out, err := net.Dial("tcp", d.to)
	if err != nil {
		return
	}
	defer out.Close()
	d.mu.Lock()
	if d.shut {
		d.mu.Unlock()
		return
	}
	d.conns[in] = struct{}{}
	d.mu.Unlock()
	go func() {
		defer in.Close()
		_, _ = io.Copy(in, out)
	}()
	_, _ = io.Copy(out, in)
	d.mu.Lock()
	delete(d.conns, in)
	d.mu.Unlock()
}

// close closes the link and its connections if shut is true. Otherwise it opens the link again.
func (d *breakableLink) close(shut bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.shut = shut
	for c := range d.conns {
		if shut {
			c.Close()
		}
	}
}

// TestFaultyCluster watches a mailbox on three nodes while clients change it and parts of the
// network fail: streams between nodes break; the leader is cut off in one or both directions, so
// that the others choose another one; the server is unreachable; the leader dies. Soon each session
// must have the server's state, even on a leader that is cut off.
func TestFaultyCluster(t *testing.T) {
	eachServer(t, func(t *testing.T, addr string) {
		c := direct(t, addr)
		other, _ := another(t, c)
		do(t, c, &imapclient.Select{Mailbox: "INBOX"})
		do(t, c, appendTo("INBOX"))
		d := newBreakableLink(t, addr)
		network := clustertest.NewNetwork(1, clustertest.Quality{MinDelay: time.Millisecond, MaxDelay: 3 * time.Millisecond}, 20*time.Millisecond, 2*time.Second, nil)
		var all []*clusterNode
		for i := range 3 {
			all = append(all, startClusterNode(t, network, i+1, d.addr(), "INBOX"))
		}
		id := all[0].box("INBOX").ID
		// leader waits until all nodes agree on the mailbox's leader.
		leader := func() (own string, others []string) {
			t.Helper()
			until(t, "one leader", func() bool {
				own, others = "", nil
				for _, r := range all {
					if len(r.Peers().Others()) != len(all)-1 {
						return false
					}
					if r.store.election.Leads(id) {
						own = r.name
					} else {
						others = append(others, r.name)
					}
				}
				return len(others) == len(all)-1
			})
			return own, others
		}
		rng := rand.New(rand.NewPCG(1, 1))
		// during(fault) changes the mailbox while the function fault runs.
		during := func(fault func()) {
			over := make(chan struct{})
			var writing sync.WaitGroup
			writing.Go(func() {
				tick := time.NewTicker(20 * time.Millisecond)
				defer tick.Stop()
				for {
					disturb(t, c, "INBOX", other, 3, rng)
					select {
					case <-tick.C:
					case <-over:
						return
					}
				}
			})
			defer writing.Wait()
			defer close(over)
			fault()
		}
		// A server that watches many mailboxes reports changes late. So touch changes all messages
		// through the node r: after such a write the mailbox's leader asks the server for changes.
		answered := false
		touch := func(r *clusterNode) {
			t.Helper()
			op := imap.StoreFlagsAdd
			if answered {
				op = imap.StoreFlagsDel
			}
			answered = !answered
			until(t, "a write", func() bool { // it may fail during the back-off after an outage
				_, err := r.store.UpdateFlags(r.context(), id, imap.UIDSet{{Start: 1, Stop: 1<<32 - 1}}, mailstore.FlagUpdate{Op: op, Flags: mailbox.NewFlags(imap.FlagAnswered)})
				if err != nil && mailbox.KindOf(err) != mailbox.Unavailable {
					t.Fatal(err)
				}
				return err == nil
			})
		}
		// right waits until every session has the server's state.
		right := func() {
			t.Helper()
			want := truth(t, c, "INBOX")
			for _, r := range all {
				r.session.becomes(t, want)
			}
		}
		parted := func(to, from bool) func(own string, others []string) {
			return func(own string, others []string) {
				cut := func(on bool) {
					for _, o := range others {
						network.Cut(o, own, on && to)
						network.Cut(own, o, on && from)
					}
				}
				cut(true)
				during(func() {
					until(t, "another leader", func() bool {
						for _, r := range all {
							if r.name != own && r.store.election.Leads(id) {
								return true
							}
						}
						return false
					})
				})
				for _, r := range all {
					touch(r)
				}
				right()
				cut(false)
			}
		}
		faults := []struct {
			name  string
			fault func(own string, others []string)
		}{
			{"streams break", func(own string, others []string) {
				during(func() {
					for range 2 {
						for _, o := range others {
							network.Break(own, o)
						}
						awaitPeers(t, all)
					}
				})
			}},
			{"the last change is lost", func(own string, others []string) {
				for range 2 {
					do(t, c, &imapclient.Select{Mailbox: "INBOX"}, appendTo("INBOX"))
					touch(all[slices.IndexFunc(all, func(r *clusterNode) bool { return r.name == own })])
					for _, o := range others {
						network.Break(own, o)
					}
					right()
					awaitPeers(t, all)
				}
			}},
			{"the leader is cut off", parted(true, true)},
			{"the others do not hear the leader", parted(false, true)},
			{"the leader does not hear the others", parted(true, false)},
			{"the server goes away", func(string, []string) {
				d.close(true)
				during(func() {
					until(t, "no watcher is left", func() bool {
						return !slices.ContainsFunc(all, func(r *clusterNode) bool { return r.watching() > 0 })
					})
				})
				d.close(false)
			}},
			{"the leader dies", func(own string, others []string) {
				network.Kill(own, true)
				all = slices.DeleteFunc(all, func(r *clusterNode) bool { return r.name == own })
				during(func() {})
				disturb(t, c, "INBOX", other, 10, rng)
			}},
		}
		for _, f := range faults {
			own, others := leader()
			began := time.Now()
			f.fault(own, others)
			lasted := time.Since(began)
			leader()
			touch(all[0])
			right()
			t.Logf("%s: this lasted %v, and all sessions were up to date %v later", f.name, lasted.Round(time.Millisecond), (time.Since(began) - lasted).Round(time.Millisecond))
		}
	})
}

// awaitPeers waits until every node can ask all others.
func awaitPeers(t *testing.T, all []*clusterNode) {
	t.Helper()
	until(t, "streams", func() bool {
		return !slices.ContainsFunc(all, func(r *clusterNode) bool { return len(r.Peers().Others()) != len(all)-1 })
	})
}
