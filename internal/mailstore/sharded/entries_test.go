package sharded

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

func TestEntries(t *testing.T) {
	storetest.RunEntries(t, func(t *testing.T, o storetest.Options) mailstore.Store {
		list := shards(t, 2)
		for i := range list {
			list[i].Postgres.Publish = o.Publish
		}
		return open(t, Options{Shards: list})
	})
}
