package sqlite

import (
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/storetest"
)

func TestContract(t *testing.T) { testContract(t, 0, 0) }

// TestContractSlices runs the tests of package storetest, with every COPY and MOVE divided into
// short transactions (slices), and with bundles of two messages.
func TestContractSlices(t *testing.T) {
	if testing.Short() {
		t.Skip("repeats TestContract")
	}
	testhost.SkipUnlessThorough(t)
	testContract(t, 1, 2)
}

func testContract(t *testing.T, largeCopy, bundleSize int) {
	t.Parallel()
	storetest.Run(t, func(t *testing.T, o storetest.Options) mailstore.Store {
		t.Parallel() // not in storetest, because the tests of other stores share a server
		return open(t, Options{
			Publish:          o.Publish,
			DefaultQuota:     o.DefaultQuota,
			QuotaPolicy:      o.QuotaPolicy,
			DefaultMailboxes: o.DefaultMailboxes,
			MaxMailboxes:     o.MaxMailboxes,
			MaxKeywords:      o.MaxKeywords,
			MaxCopy:          o.MaxCopy,
			FeedRetention:    o.FeedRetention,
			GroupRetention:   o.GroupRetention,
			ExpungeRetention: o.ExpungeRetention,
			RemovedRetention: o.RemovedRetention,
			DeletedRetention: o.DeletedRetention,
			Reserve:          1 << 20, // also keeps the log small, which each store fills with zeros
			largeCopy:        largeCopy,
			bundleSize:       bundleSize,
		})
	})
}
