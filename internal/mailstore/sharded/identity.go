package sharded

import "context"

// Identity returns the identity of the shard's database; see postgres.Store.Identity.
func (g groups) Identity(ctx context.Context) (string, error) {
	store, err := g.sh.get("identify database")
	if err != nil {
		return "", err
	}
	return store.Identity(ctx)
}

// Source combines postgres.Store.Source of the shards that have been reached, in any order.
func (s *Store) Source() uint64 {
	var sum uint64
	for _, sh := range s.shards {
		if store := sh.store.Load(); store != nil {
			sum += store.Source()
		}
	}
	return sum
}

// Rejection is postgres.Store.Rejection for a shard that has been reached.
func (g groups) Rejection() error {
	store := g.sh.store.Load()
	if store == nil {
		return nil
	}
	return store.Rejection()
}
