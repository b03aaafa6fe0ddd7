package postgres

import (
	"context"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/mailstore/blob"
)

// slowBlobs is a blob store that takes longer to open a blob than StallTimeout.
type slowBlobs struct {
	blob.Store
	wait func()
}

func (s slowBlobs) Open(ctx context.Context, id blob.ID) (blob.Blob, error) {
	s.wait()
	return s.Store.Open(ctx, id)
}

// TestSlowBlobs checks that a node can start although its blob store is slow.
func TestSlowBlobs(t *testing.T) {
	t.Parallel() // it waits most of the time
	url := database(t)
	o := Options{URL: url, MaintainEvery: time.Hour, StallTimeout: 2 * time.Second,
		Blobs: slowBlobs{blobs(t), func() { exec(t, url, `SELECT pg_sleep(3)`) }}}
	open(t, o)
}
