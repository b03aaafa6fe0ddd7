package logins

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/ask"
	"github.com/starling-mail/starling/internal/atomicfile"
	"github.com/starling-mail/starling/internal/pause"
	"github.com/starling-mail/starling/mailbox"
)

const (
	sendEvery = 50 * time.Millisecond // the shortest time between two messages with news
	askWait   = 5 * time.Second       // for one reply, and before a failed fetch is repeated
	saveRate  = 20_000                // bytes a second, on average: a large file is saved seldom
)

// Peers are the other nodes, see cluster.Peers.
type Peers interface {
	Others() []string
	Changed() <-chan struct{}
	Ask(ctx context.Context, to string, request []byte) ([]byte, error)
}

// A message is a request of the kind ask.Logins, or its reply.
type message struct {
	Passwords []byte    `json:"passwords,omitempty"` // records
	Addresses []byte    `json:"addresses,omitempty"`
	Failures  []Failure `json:"failures,omitempty"`
	Nodes     int       `json:"nodes,omitempty"` // of the cluster
	Shard     *int      `json:"shard,omitempty"` // asks for the records of this shard
}

// Answer answers a request of another node.
func (m *Memory) Answer(request []byte) ([]byte, error) {
	in, err := m.receive(request)
	if err != nil {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "read logins", Err: err}
	}
	var out message
	if i := in.Shard; i != nil && *i >= 0 && *i < shards {
		out.Passwords, out.Addresses = m.passwords.appendShard(nil, *i), m.addresses.appendShard(nil, *i)
	}
	return json.Marshal(out)
}

func (m *Memory) receive(b []byte) (in message, err error) {
	if err := json.Unmarshal(b, &in); err != nil {
		return in, err
	}
	m.passwords.merge(in.Passwords)
	m.addresses.merge(in.Addresses)
	if failed := m.failed.Load(); failed != nil {
		for _, f := range in.Failures {
			(*failed)(f, max(in.Nodes, 2))
		}
	}
	return in, nil
}

// send sends a message, and learns from the reply.
func (m *Memory) send(ctx context.Context, peers Peers, to string, out message) error {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	b, err := json.Marshal(out)
	if err == nil {
		b, err = peers.Ask(ctx, to, append([]byte{ask.Logins}, b...))
	}
	if err == nil {
		_, err = m.receive(b)
	}
	return err
}

// Share sends this node's news to all other nodes, and fetches their records, until ctx ends.
func (m *Memory) Share(ctx context.Context, peers Peers, log zerolog.Logger) {
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { m.fetch(ctx, peers, log) })
	for pause.Sleep(ctx, sendEvery) == nil {
		select {
		case <-m.wake:
		case <-ctx.Done():
			return
		}
		others := peers.Others()
		news := message{Passwords: m.passwords.takeNews(), Addresses: m.addresses.takeNews(), Nodes: len(others) + 1}
		for range len(m.failures) {
			news.Failures = append(news.Failures, <-m.failures)
		}
		for _, node := range others {
			work.Go(func() { m.send(ctx, peers, node, news) }) // a node that misses it fetches it when it is back
		}
	}
}

// fetch copies all records of each node that becomes reachable: at the start, and after a partition.
func (m *Memory) fetch(ctx context.Context, peers Peers, log zerolog.Logger) {
	var fetched []string
	for ctx.Err() == nil {
		changed, others := peers.Changed(), peers.Others()
		fetched = slices.DeleteFunc(fetched, func(node string) bool { return !slices.Contains(others, node) })
		var retry <-chan time.Time
		for _, node := range others {
			if slices.Contains(fetched, node) {
				continue
			}
			var err error
			for i := 0; i < shards && err == nil; i++ {
				err = m.send(ctx, peers, node, message{Shard: &i})
			}
			if mailbox.KindOf(err) == mailbox.Unavailable {
				retry = time.After(askWait)
				continue
			} else if err == nil {
				log.Info().Str("peer", node).Msg("logins are copied from a node")
			}
			fetched = append(fetched, node) // also an older node, which refuses the request
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// Load adds the known addresses from a file of Keep, if it exists.
func (m *Memory) Load(path string) error {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	m.addresses.merge(b)
	return err
}

// Keep saves the known addresses after changes, and a last time when ctx ends. It never writes
// passwords.
func (m *Memory) Keep(ctx context.Context, path string, log zerolog.Logger) {
	for rest, last := time.Second, false; !last; {
		last = pause.Sleep(ctx, rest) != nil
		if !m.addresses.changed.Swap(false) {
			continue
		}
		var b []byte
		for i := range shards {
			b = m.addresses.appendShard(b, i)
		}
		rest = time.Duration(1+len(b)/saveRate) * time.Second
		if err := atomicfile.Write(path, b, 0o600); err != nil {
			log.Warn().Err(err).Msg("the known addresses of users cannot be saved")
			m.addresses.changed.Store(true)
			rest = max(rest, 5*time.Minute)
		}
	}
}
