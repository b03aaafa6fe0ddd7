package upstream

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
	"github.com/starling-mail/starling/mailbox"
)

// A busyPeer is the only other node, in a cluster that allows 64 concurrent requests. It fails
// requests of the election immediately, and never answers other requests.
type busyPeer struct {
	slots chan struct{}
	asked atomic.Int32 // number of requests of the election
}

func (*busyPeer) Self() string             { return "ant" }
func (*busyPeer) Others() []string         { return []string{"bee"} }
func (*busyPeer) Changed() <-chan struct{} { return nil }

func (p *busyPeer) Ask(ctx context.Context, _ string, request []byte) ([]byte, error) {
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if request[0] == nodemsg.Publishers {
		p.asked.Add(1)
		return nil, errors.New("try again")
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// TestRequestLimits checks that many requests waiting for a node with a slow server do not delay
// the requests of the election.
func TestRequestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testwait.LimitBubble(t)
		p := &busyPeer{slots: make(chan struct{}, 64)}
		s := Open(StoreOptions{Peers: p, Takeover: time.Second})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		var asking sync.WaitGroup
		for range 300 {
			asking.Go(func() {
				for ctx.Err() == nil {
					_, _ = s.ask(ctx, "bee", []byte{nodemsg.Verify})
				}
			})
		}
		synctest.Wait()
		for i := range byte(32) { // the other node is the home of some
			s.election.Watch(mailbox.ID{i}, 0)
		}
		synctest.Wait()
		if p.asked.Load() == 0 {
			t.Error("the election has to wait")
		}
		asking.Wait()
		if len(s.requests.nodes) > 0 {
			t.Errorf("%d names are kept", len(s.requests.nodes))
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}
