package node

import (
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
	"github.com/starling-mail/starling/internal/mailstore/sharded"
)

// A replicatedStore has databases that may wait for a synchronous standby.
type replicatedStore interface {
	MissingStandbys() []string
}

var (
	_ replicatedStore = (*postgres.Store)(nil)
	_ replicatedStore = (*sharded.Store)(nil)
)

// missingStandbys returns the shards that refuse writes for lack of a synchronous standby.
func missingStandbys(store mailstore.Store) []string {
	if s, ok := store.(replicatedStore); ok {
		return s.MissingStandbys()
	}
	return nil
}

var (
	_ replicatedStore = (*postgres.Store)(nil)
	_ replicatedStore = (*sharded.Store)(nil)
)
