package director

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/mailbox"
)

// changes are decisions and placements that another node may lack.
type changes struct {
	Decisions  []Decision         `json:"decisions,omitempty"`
	Placements []placement.Record `json:"placements,omitempty"`
}

// A comparison asks for the state that differs from that of the asking node.
type comparison struct {
	Digest []byte `json:"digest"` // of the decisions
	Sum    uint64 `json:"sum"`    // of all buckets of placements
	// Buckets asks for these placements, and for nothing else.
	Buckets []int `json:"buckets,omitempty"`
}

// A difference answers a comparison.
type difference struct {
	changes
	Sums []uint64 `json:"sums,omitempty"` // of each bucket, if comparison.Sum differs
}

// bucketsAtOnce keeps a difference below the limit for answers between nodes, also with placement.MaxRecords.
const bucketsAtOnce = 8

func total(sums [placement.Buckets]uint64) (sum uint64) {
	for _, s := range sums {
		sum ^= s
	}
	return sum
}

func (d *Director) answerComparison(b []byte) ([]byte, error) {
	var q comparison
	if err := json.Unmarshal(b, &q); err != nil {
		return nil, answerError(mailbox.Cannot, err)
	}
	outside := func(i int) bool { return i < 0 || i >= placement.Buckets }
	if len(q.Buckets) > bucketsAtOnce || slices.ContainsFunc(q.Buckets, outside) {
		return nil, answerError(mailbox.Cannot, errFormat)
	}
	var answer difference
	for _, i := range q.Buckets {
		answer.Placements = append(answer.Placements, d.o.Placements.Bucket(i)...)
	}
	if len(q.Buckets) > 0 {
		return json.Marshal(answer)
	}
	digest := d.o.Decisions.digest()
	if !bytes.Equal(q.Digest, digest[:]) {
		answer.Decisions = d.o.Decisions.all()
	}
	sums := d.o.Placements.Sums()
	if q.Sum != total(sums) {
		answer.Sums = sums[:]
	}
	return json.Marshal(answer)
}

// syncDecisions compares the decisions and placements with those of the other nodes: whenever the members
// change, and every one or two leases.
func (d *Director) syncDecisions(ctx context.Context) {
	for ctx.Err() == nil {
		changed := d.o.Peers.Changed()
		d.mu.Lock()
		lease := d.lease
		d.mu.Unlock()
		for _, name := range d.o.Peers.Others() {
			err := d.LearnFrom(ctx, name, lease)
			if err != nil && ctx.Err() == nil {
				d.o.Log.Info().Err(err).Str("peer", name).
					Msg("cannot compare the decisions about servers and users with another node")
			}
		}
		sleep(ctx, lease+rand.N(lease), changed)
	}
}

// LearnFrom adds the decisions and placements of another node to those of this one. timeout limits each
// request. Many placements take several.
func (d *Director) LearnFrom(ctx context.Context, node string, timeout time.Duration) error {
	digest := d.o.Decisions.digest()
	own := d.o.Placements.Sums()
	answer, err := d.compare(ctx, node, timeout, comparison{Digest: digest[:], Sum: total(own)})
	if err != nil {
		return err
	}
	unsaved := d.learn(answer.changes) // on a full disk, the node must still learn the rest

	var differing []int
	for i, sum := range answer.Sums[:min(len(answer.Sums), len(own))] {
		if sum != own[i] && sum != 0 {
			differing = append(differing, i)
		}
	}
	for buckets := range slices.Chunk(differing, bucketsAtOnce) {
		answer, err := d.compare(ctx, node, timeout, comparison{Buckets: buckets})
		if err != nil {
			return err
		}
		unsaved = d.learn(answer.changes)
	}
	return unsaved
}

func (d *Director) compare(ctx context.Context, node string, timeout time.Duration, q comparison) (answer difference, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	request, _ := json.Marshal(q) // numbers cannot fail
	b, err := d.o.Peers.Ask(ctx, node, append([]byte{nodemsg.Compare}, request...))
	if err != nil {
		return answer, err
	}
	if err := json.Unmarshal(b, &answer); err != nil {
		return answer, fmt.Errorf("%w: %w", errFormat, err)
	}
	return answer, nil
}

// learn is merge for changes of which this node was not told in time.
func (d *Director) learn(c changes) error {
	missed, err := d.merge(c)
	if d.o.MissedSwitch != nil {
		for _, r := range missed {
			d.o.MissedSwitch(r)
		}
	}
	return err
}

// merge adds the changes that are later than the known state, and returns the records that give their
// users another place. After an error the changes count too, but are not saved.
func (d *Director) merge(c changes) (moved []placement.Record, err error) {
	d.placing.Lock()
	defer d.placing.Unlock()
	// A user's place comes first, because the decision of 0.7.0 would also count as a move.
	placed, placeErr := d.o.Placements.Merge(c.Placements)
	converted, convertErr := convertMigrations(d.o.Placements, c.Decisions)
	d.o.Decisions.merge(c.Decisions)
	blockErr := d.blockRollback(d.o.Placements.Placed() > 0)
	return append(placed, converted...), errors.Join(placeErr, convertErr, blockErr, d.o.Decisions.save())
}
