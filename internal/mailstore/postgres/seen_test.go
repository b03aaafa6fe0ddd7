package postgres

import (
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

func TestPrivateSeenRemoved(t *testing.T) {
	url := database(t)
	storetest.PrivateSeenRemoved(t, open(t, Options{URL: url}), func() int { return one[int](t, url, `SELECT count(*) FROM seen`) })
}
