package memory

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

func TestEntries(t *testing.T) {
	storetest.RunEntries(t, func(_ *testing.T, o storetest.Options) mailstore.Store {
		return New(Options{}).Open(Node{Publish: o.Publish})
	})
}
