package node

import (
	"context"
	"sync"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
)

// databaseIdentities returns status.StoreFacts.Identities.
func (s *Server) databaseIdentities(ctx context.Context) map[string]string {
	identities := make(map[string]string)
	var mu sync.Mutex
	var asking sync.WaitGroup
	for i, source := range s.local.GroupSources() {
		database, ok := source.Groups.(mailstore.IdentifiedDatabase)
		if !ok {
			continue
		}
		shard := source.Name
		if i == 0 {
			shard = "" // nodes that have no shards yet use the same database without a name
		}
		asking.Go(func() {
			identity, err := database.Identity(ctx)
			if err != nil {
				return // readStore reports the outage
			}
			mu.Lock()
			defer mu.Unlock()
			identities[shard] = identity
		})
	}
	asking.Wait()
	return identities
}

// missingShards returns the shards that have accounts, but are not in the configuration.
func missingShards(store mailstore.Store) []string {
	for _, source := range store.GroupSources() {
		if shard, ok := source.Groups.(mailstore.MissingShardLister); ok {
			return shard.MissingShards()
		}
	}
	return nil
}

var _ mailstore.IdentifiedDatabase = (*postgres.Store)(nil)
