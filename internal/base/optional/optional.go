// Package optional names methods that only some implementations of a released interface have, since
// such an interface cannot grow. A type assertion fails silently if a method is renamed, so each
// implementation has a compile-time check against the name here.
package optional

import (
	"context"

	"github.com/starling-mail/starling/mailbox"
)

// A ModSeqRaiser is a store that can raise the mod-sequence of a mailbox.
type ModSeqRaiser interface {
	RaiseModSeq(ctx context.Context, box mailbox.ID, least mailbox.ModSeq) error
}

// A FormatChanger is a store with a choice of formats.
type FormatChanger interface {
	Format(ctx context.Context, to int) (int, error)
}

// An OmissionLister is a backup that knows which parts it lacks.
type OmissionLister interface {
	Omissions() []string
}

// A MissingShardLister is a source of groups that knows the shards which the configuration lacks.
type MissingShardLister interface {
	MissingShards() []string
}

// A MemoryReporter is a draft that knows how many bytes of memory it takes.
type MemoryReporter interface {
	Memory() int64
}

// A Rebalancer can hand its clients over to other nodes, and reports each Step.
type Rebalancer[Step any] interface {
	Rebalance(ctx context.Context, rate int, report func(Step)) error
}

// A HalfCloser is a connection whose sending half can end alone.
type HalfCloser interface {
	CloseWrite() error
}
