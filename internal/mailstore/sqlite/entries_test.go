package sqlite

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

func TestEntries(t *testing.T) {
	t.Parallel()
	storetest.RunEntries(t, func(t *testing.T, o storetest.Options) mailstore.Store { return open(t, Options{Publish: o.Publish}) })
}
