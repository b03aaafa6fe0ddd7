package node

import (
	"context"
	"slices"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/cluster"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/search"
	"github.com/starling-mail/starling/mailbox"
)

func TestForgetSearchesOnAllNodes(t *testing.T) {
	t.Parallel()
	n1, n2 := runTwoMembers(t, cluster.NewKey())
	box, uids := mailbox.ID{1}, imap.UIDSet{{Start: 1, Stop: 9}}
	key := imapwire.SearchText{In: imapwire.InBody, Text: "invoice"}
	caches := []*search.Memory{n1.search.Searcher.(*search.Memory), n2.search.Searcher.(*search.Memory)}
	for _, cache := range caches {
		cache.Learn(box, key, uids, uids)
	}
	if uncleared := n1.admin.ForgetSearches(t.Context()); len(uncleared) > 0 {
		t.Errorf("got the uncleared nodes %q", uncleared)
	}
	for i, cache := range caches {
		if found := cache.Matches(box, key); len(found) > 0 {
			t.Errorf("node %d still has the result %v", i+1, found)
		}
	}

	ended, cancel := context.WithCancel(t.Context()) // no answer arrives in time
	cancel()
	if uncleared := n1.admin.ForgetSearches(ended); !slices.Equal(uncleared, []string{"n2"}) {
		t.Errorf("got the uncleared nodes %q, want n2", uncleared)
	}
}
