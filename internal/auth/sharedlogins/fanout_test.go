package sharedlogins

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// A star leads to many other nodes.
type star struct {
	others   map[string]*Memory
	requests atomic.Int64
}

func (s *star) Self() string             { return "self" }
func (s *star) Others() []string         { return slices.Sorted(maps.Keys(s.others)) }
func (s *star) Changed() <-chan struct{} { return nil }

func (s *star) Ask(_ context.Context, to string, request []byte) ([]byte, error) {
	s.requests.Add(1)
	return s.others[to].Answer(request[1:])
}

func TestLoginsInLargeCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes, logins = 30, 100
		peers := &star{others: map[string]*Memory{}}
		var failures atomic.Int64
		for i := range nodes {
			other := New(0, time.Hour)
			other.OnFailure(func(Failure) { failures.Add(1) })
			peers.others[fmt.Sprint(i)] = other
		}
		m := New(0, time.Hour)
		go m.Share(t.Context(), peers, zerolog.Nop())
		synctest.Wait()

		peers.requests.Store(0)
		for user := range logins {
			m.AddKnown(fmt.Sprint(user), school)
			time.Sleep(time.Second)
		}
		if got := peers.requests.Load(); got > logins {
			t.Errorf("%d requests for %d logins", got, logins)
		}
		m.AddFailure(Failure{User: "ann", From: school})
		time.Sleep(Latency)
		if got := failures.Load(); got != nodes {
			t.Errorf("%d nodes know of a failure", got)
		}

		time.Sleep(80 * time.Second)
		for name, other := range peers.others {
			if got := other.addresses.count(); got != logins {
				t.Errorf("node %s knows %d addresses", name, got)
			}
		}
	})
}
