package sharedlogins

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

func leaseOf(id uint64, subjects ...string) Lease {
	l := Lease{ID: id}
	for _, s := range subjects {
		l.Terms = append(l.Terms, Term{Subject: s, Duration: time.Hour})
	}
	return l
}

func TestLeaseTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table leaseTable
		check := func(l Lease, want bool) {
			t.Helper()
			if table.acquire(l) != want {
				t.Errorf("lease %d: want %v", l.ID, want)
			}
		}
		check(leaseOf(1, "alice"), true)
		check(leaseOf(2, "school", "alice"), false)
		check(leaseOf(3, "school"), true)
		table.release(leaseOf(2, "school", "alice"))
		check(leaseOf(4, "alice"), false)
		table.release(leaseOf(1, "alice"))
		check(leaseOf(5, "alice"), true)
		time.Sleep(maxLeaseTerm)
		check(leaseOf(6, "school", "alice"), true)
		for i := range maxLeased {
			table.acquire(leaseOf(7, fmt.Sprint(i)))
		}
		if n := table.holders.Size(); n != maxLeased {
			t.Errorf("%d subjects", n)
		}
	})
}

// namedPeers are nodes that answer with the given functions. This node has the name "m".
type namedPeers map[string]func(ctx context.Context, request []byte) ([]byte, error)

func (namedPeers) Self() string             { return "m" }
func (namedPeers) Changed() <-chan struct{} { return nil }

func (p namedPeers) Others() (names []string) {
	for name := range p {
		names = append(names, name)
	}
	return names
}

func (p namedPeers) Ask(ctx context.Context, to string, request []byte) ([]byte, error) {
	return p[to](ctx, request[1:])
}

func TestCoordinator(t *testing.T) {
	taken := func(_ context.Context, request []byte) ([]byte, error) {
		other := newMember()
		other.leases.acquire(leaseOf(1, "alice"))
		return other.Answer(request)
	}
	witness := func(context.Context, []byte) ([]byte, error) { return []byte("{}"), nil }
	silent := func(ctx context.Context, _ []byte) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for name, c := range map[string]struct {
		peers   namedPeers
		granted bool
		wait    time.Duration
	}{
		"after a witness": {namedPeers{"a": witness, "b": taken}, false, 0},
		"this node":       {namedPeers{"a": witness, "z": taken}, true, 0},
		"silent":          {namedPeers{"a": silent, "b": silent}, true, acquireTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			m := newMember()
			m.cluster.Store(&membership{peers: c.peers, log: zerolog.New(&log)})
			start := time.Now()
			granted := m.Acquire(t.Context(), leaseOf(2, "alice"))
			warned := strings.Contains(log.String(), "does not answer")
			if granted != c.granted || time.Since(start) != c.wait || warned != (c.wait > 0) {
				t.Errorf("%s: granted %v after %v, log %q", name, granted, time.Since(start), log.String())
			}
		})
	}
}
