package cluster

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// A meter is a Network that counts the bytes sent over it. Encryption adds further bytes, which are
// not counted.
type meter struct {
	Network
	m *metered
}

// metered counts the bytes sent by all nodes.
type metered struct{ streams, gossip atomic.Int64 }

func (m *metered) wrap(n Network) Network { return meter{n, m} }

func (m meter) Dial(ctx context.Context, to Member) (Stream, error) {
	s, err := m.Network.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	return meteredStream{s, m.m}, nil
}

func (m meter) Gossip(ctx context.Context, d Delegate) error {
	return m.Network.Gossip(ctx, meteredGossip{d, m.m})
}

func (m meter) SendPacket(to Member, b []byte) error {
	m.m.gossip.Add(int64(len(b)))
	return m.Network.(packetNetwork).SendPacket(to, b)
}

type meteredStream struct {
	Stream
	m *metered
}

func (s meteredStream) Write(b []byte) (int, error) {
	s.m.streams.Add(int64(len(b)))
	return s.Stream.Write(b)
}

type meteredGossip struct {
	Delegate
	m *metered
}

func (g meteredGossip) Broadcasts(overhead, limit int) [][]byte {
	list := g.Delegate.Broadcasts(overhead, limit)
	for _, b := range list {
		g.m.gossip.Add(int64(len(b) + overhead))
	}
	return list
}

// BenchmarkTraffic counts the bytes that one change costs each node, before encryption. There are
// 1,000 mailboxes, each open on two nodes. All nodes together commit 2,000 changes in a second, to
// one mailbox after the other. Heartbeats, answers and the membership data of gossip are not
// counted.
func BenchmarkTraffic(b *testing.B) {
	for _, nodes := range []int{3, 10, 30} {
		for _, interest := range []bool{false, true} {
			for _, lanes := range []Lanes{Streams, Streams | Broadcasts} {
				name := map[bool]string{false: "broadcast", true: "interest"}[interest]
				b.Run(fmt.Sprintf("nodes=%d/mode=%s/gossip=%v", nodes, name, lanes.has(Broadcasts)), func(b *testing.B) {
					var m metered
					r := newRig(b, nodes, 1000, Options{Lanes: lanes, Interest: interest},
						func(box, node int) bool { return node == box%nodes || node == (box+1)%nodes }, m.wrap)
					idle := func(over time.Duration) int64 { // bytes of heartbeats
						before := m.streams.Load()
						testwait.Pace(b.Context(), over)
						return m.streams.Load() - before
					}
					const second = time.Second
					beats := idle(second)
					streams, gossip, used := m.streams.Load(), m.gossip.Load(), cpu(b)
					began := time.Now()
					for b.Loop() {
						r.pace(began, r.published, 2000)
						r.commit(r.published / 7 % nodes)
					}
					await(b, "all changes", func() bool { return r.missing() == 0 })
					took := time.Since(began)
					used = cpu(b) - used
					share := float64(r.published * nodes)
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(max(0, float64(m.streams.Load()-streams)-float64(beats)*took.Seconds())/share, "stream-B/event/node")
					b.ReportMetric(float64(m.gossip.Load()-gossip)/share, "gossip-B/event/node")
					b.ReportMetric(float64(used.Nanoseconds())/1000/float64(r.published), "cpu-us/event")
				})
			}
		}
	}
}
