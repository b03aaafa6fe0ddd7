package sharded

import (
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/blob"
)

// Trouble implements mailstore.Operation. It returns the trouble of one shard.
func (s *Store) Trouble() string {
	for _, store := range s.reached() {
		if t := store.Trouble(); t != "" {
			return "database " + store.Shard() + ": " + t
		}
	}
	return ""
}

// MissingStandbys joins the results of postgres.Store.MissingStandbys, for this module's own use.
func (s *Store) MissingStandbys() (shards []string) {
	for _, store := range s.reached() {
		shards = append(shards, store.MissingStandbys()...)
	}
	return shards
}

// Stats implements mailstore.Operation. It returns the sums over all shards.
func (s *Store) Stats() (sum mailstore.Stats) {
	for _, store := range s.reached() {
		one := store.Stats()
		for i, n := range one.Commits.Counts {
			sum.Commits.Counts[i] += n
		}
		sum.Commits.Sum += one.Commits.Sum
		sum.Writes += one.Writes
		sum.Waiting += one.Waiting
		sum.Kept = sum.Kept.Add(one.Kept)
		for i, n := range one.Errors {
			sum.Errors[i] += n
		}
		sum.Pool.Open += one.Pool.Open
		sum.Pool.Used += one.Pool.Used
		sum.Pool.Max += one.Pool.Max
		sum.Pool.Opened += one.Pool.Opened
		sum.Pool.Waits += one.Pool.Waits
		sum.Pool.Waited += one.Pool.Waited
	}
	return sum
}

// Blobs returns the summed blob statistics of the shards.
func (s *Store) Blobs() (sum blob.Stats) {
	for _, store := range s.reached() {
		b := store.Blobs()
		sum.Puts += b.Puts
		sum.Opens += b.Opens
		sum.Deletes += b.Deletes
		sum.Errors += b.Errors
		sum.Missing += b.Missing
		sum.WrittenBytes += b.WrittenBytes
		sum.ReadBytes += b.ReadBytes
	}
	return sum
}
