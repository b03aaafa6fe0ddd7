package sharedlogins

import (
	"context"
	"slices"
	"time"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/mailbox"
)

// A node that becomes reachable may have records that this one has missed. Most of its records are the
// same, and there may be millions. So a node fetches only those from the time without contact, and all
// of them only from a node that still has more afterwards.

const (
	fetchRetry = 5 * time.Second // the pause after a failed fetch
	// contactMargin covers the time in which a lost link is noticed, and differences between clocks.
	contactMargin = 5 * time.Minute
	// A node has more records than another one if the difference exceeds this share. Records expire
	// while they are counted.
	countTolerance = 0.01
)

// fetchFromNewPeers fetches the records of each node that becomes reachable: at the start, and after a
// partition.
func (m *Memory) fetchFromNewPeers(ctx context.Context, peers Peers, log zerolog.Logger) {
	started := time.Now()
	lostAt := map[string]time.Time{} // of the nodes whose records were fetched before
	var fetched []string
	for ctx.Err() == nil {
		changed := peers.Changed()
		others := peers.Others()
		isLost := func(node string) bool { return !slices.Contains(others, node) }
		for _, node := range fetched {
			if isLost(node) && len(lostAt) < maxLostPeers {
				lostAt[node] = time.Now()
			}
		}
		fetched = slices.DeleteFunc(fetched, isLost)

		var retry <-chan time.Time
		for _, node := range others {
			if slices.Contains(fetched, node) {
				continue
			}
			since, wasFetched := lostAt[node]
			if !wasFetched {
				since = started
			}
			err := m.fetch(ctx, peers, node, since.Add(-contactMargin))
			if mailbox.KindOf(err) == mailbox.Unavailable {
				retry = time.After(fetchRetry)
				continue
			}
			if err == nil {
				log.Info().Str("peer", node).Msg("logins are copied from a node")
			}
			delete(lostAt, node)
			fetched = append(fetched, node)
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// maxLostPeers limits the nodes whose last contact is remembered. Containers return with new names.
const maxLostPeers = 1000

// fetch copies the records of a node that this one may lack.
func (m *Memory) fetch(ctx context.Context, peers Peers, node string, since time.Time) error {
	reply, err := exchange(ctx, peers, node, message{Since: unixTime(since.Unix())})
	if err != nil {
		return err
	}
	m.learn(reply)
	if reply.Records != nil && float64(*reply.Records) <= float64(m.countRecords())*(1+countTolerance) {
		return nil
	}
	for shard := range shards {
		reply, err := exchange(ctx, peers, node, message{Shard: &shard})
		if err != nil {
			return err
		}
		m.learn(reply)
	}
	return nil
}

// recentRecords returns the reply to message.Since. If they do not fit into one, it is empty.
func (m *Memory) recentRecords(since unixTime) message {
	var reply message
	reply.Passwords, reply.Keys = m.passwords.recent(since)
	reply.Addresses = m.addresses.recent(since)
	if len(reply.Passwords)+len(reply.Addresses) > shardSize*recordSize {
		return message{}
	}
	reply.Records = new(m.countRecords())
	return reply
}

func (m *Memory) countRecords() int { return m.passwords.digests.count() + m.addresses.count() }
