package sharded

import (
	"context"
	"slices"

	"github.com/starling-mail/starling/internal/mailstore/cleanup"
	"github.com/starling-mail/starling/internal/mailstore/postgres"
)

// Cleaners returns the parts of the shards that decide about deleting, for this module's own use.
func (s *Store) Cleaners() (list []*cleanup.Cleaner) {
	for _, store := range s.reached() {
		list = append(list, store.Cleaners()...)
	}
	return list
}

// ResumeCleanup calls postgres.Store.ResumeCleanup for each shard.
func (s *Store) ResumeCleanup(ctx context.Context) error {
	return s.each("resume cleanup", func(store *postgres.Store) error { return store.ResumeCleanup(ctx) })
}

// Erase calls postgres.Store.Erase for each shard.
func (s *Store) Erase(ctx context.Context) (remains []string, err error) {
	err = s.each("erase mail", func(store *postgres.Store) error {
		lines, err := store.Erase(ctx)
		for _, line := range lines {
			if !slices.Contains(remains, line) {
				remains = append(remains, line)
			}
		}
		return err
	})
	return remains, err
}
