package sharedlogins

import (
	"context"
	"encoding/json"
	"math"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/telemetry/loglimit"
	"github.com/starling-mail/starling/mailbox"
)

const (
	sendEvery  = 50 * time.Millisecond // the shortest time between two messages with news
	askTimeout = 5 * time.Second       // for one reply
)

// sendAddressesEvery is sendEvery for known addresses, which ordinary logins produce. They can wait,
// because a node that lacks an address only throttles its logins like those from any other.
const sendAddressesEvery = 5 * time.Second

// addressFanOut is the number of nodes that get known addresses in each interval. So a larger cluster
// has larger batches, and not more messages for each node.
const addressFanOut = 4

// Latency is the time after which the other nodes know of a failure, on a healthy network.
const Latency = 2 * sendEvery

// Peers are the other nodes, see cluster.Peers.
type Peers interface {
	Self() string
	Others() []string
	Changed() <-chan struct{}
	Ask(ctx context.Context, to string, request []byte) ([]byte, error)
}

// A membership connects a Memory to its cluster.
type membership struct {
	peers      Peers
	log        zerolog.Logger
	unanswered loglimit.Lines
}

func (c *membership) logUnanswered(node string, err error) {
	due, more := c.unanswered.Due("")
	if due {
		c.log.Warn().Err(err).Str("peer", node).Int("not_logged", more).
			Msg("the node that coordinates delayed logins does not answer: guesses may be checked on several nodes at once")
	}
}

// A message is a request of the kind nodemsg.Logins, or its reply.
type message struct {
	Passwords []byte    `json:"passwords,omitempty"` // records
	Keys      []string  `json:"keys,omitempty"`      // fingerprints of the sender's cluster keys
	Addresses []byte    `json:"addresses,omitempty"` // records
	Failures  []Failure `json:"failures,omitempty"`
	Shard     *int      `json:"shard,omitempty"` // asks for the records of this shard
	// Since asks for the records of logins from this time on. The reply has them, and the number of all
	// Records.
	Since   unixTime `json:"since,omitempty"`
	Records *int     `json:"records,omitempty"`

	Acquire *Lease  `json:"acquire,omitempty"`
	Granted *bool   `json:"granted,omitempty"` // the answer to Acquire
	Release []Lease `json:"release,omitempty"`
}

// Answer answers a request of another node.
func (m *Memory) Answer(request []byte) ([]byte, error) {
	var in, out message
	if err := json.Unmarshal(request, &in); err != nil {
		return nil, &mailbox.Error{Kind: mailbox.Cannot, Op: "read logins", Err: err}
	}
	m.learn(in)
	if in.Since != 0 {
		out = m.recentRecords(in.Since)
	}
	if in.Shard != nil && *in.Shard >= 0 && *in.Shard < shards {
		out.Passwords, out.Keys = m.passwords.shard(*in.Shard)
		out.Addresses = m.addresses.appendShard(nil, *in.Shard)
	}
	if in.Acquire != nil {
		out.Granted = new(m.leases.acquire(*in.Acquire))
	}
	return json.Marshal(out)
}

// learn applies the news or the shard in a message.
func (m *Memory) learn(in message) {
	m.passwords.merge(in.Passwords, in.Keys)
	m.addresses.merge(in.Addresses)
	m.notify(in.Failures)
	for _, l := range in.Release {
		m.leases.release(l)
	}
}

// exchange sends a message to a node, and returns its reply.
func exchange(ctx context.Context, peers Peers, to string, out message) (message, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	request, err := json.Marshal(out)
	if err != nil {
		return message{}, err
	}
	reply, err := peers.Ask(ctx, to, append([]byte{nodemsg.Logins}, request...))
	if err != nil {
		return message{}, err
	}
	var in message
	err = json.Unmarshal(reply, &in)
	return in, err
}

// Share sends this node's news to all other nodes, and fetches their records, until ctx ends.
func (m *Memory) Share(ctx context.Context, peers Peers, log zerolog.Logger) {
	m.cluster.Store(&membership{peers: peers, log: log})
	defer m.cluster.Store(nil)
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { m.fetchFromNewPeers(ctx, peers, log) })
	work.Go(func() { sendNews(ctx, peers, m.addresses.wake, sendAddressesEvery, addressFanOut, m.takeAddresses) })
	sendNews(ctx, peers, m.wake, sendEvery, math.MaxInt, m.takeNews)
}

// sendNews sends the result of take to all other nodes after each value of wake, but to at most
// fanOut nodes in an interval, until ctx ends.
func sendNews(ctx context.Context, peers Peers, wake <-chan struct{}, interval time.Duration, fanOut int, take func() message) {
	var work sync.WaitGroup
	defer work.Wait()
	for {
		select {
		case <-wake:
		case <-ctx.Done():
			return
		}
		news := take()
		for i, node := range peers.Others() {
			if i > 0 && i%fanOut == 0 && pause.Sleep(ctx, interval) != nil {
				return
			}
			// A node that misses the records fetches them when it is back.
			work.Go(func() { exchange(ctx, peers, node, news) })
		}
		if pause.Sleep(ctx, interval) != nil {
			return
		}
	}
}

// takeAddresses removes and returns the known addresses that wait to be sent.
func (m *Memory) takeAddresses() message {
	return message{Addresses: m.addresses.takeNews()}
}

// takeNews removes and returns all else that waits to be sent. Only Share may call it: with a second
// receiver, the reads from the channels could block.
func (m *Memory) takeNews() message {
	var news message
	news.Passwords, news.Keys = m.passwords.takeNews()
	for range len(m.failures) {
		news.Failures = append(news.Failures, <-m.failures)
	}
	for range len(m.ended) {
		news.Release = append(news.Release, <-m.ended)
	}
	return news
}
