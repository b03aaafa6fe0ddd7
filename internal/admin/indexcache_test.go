package admin

import (
	"context"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/mailstore/memory"
)

// Work that may change the index clears the caches, and names the nodes that keep theirs.
func TestIndexWorkForgetsSearches(t *testing.T) {
	s := &Service{
		Store:          memory.New(memory.Options{}).Open(memory.Node{}),
		ForgetSearches: func(context.Context) []string { return []string{"n2"} },
	}
	for do, want := range map[string][]string{
		IndexStatus: nil, IndexVerify: nil, IndexRebuild: {"n2"}, IndexComplete: {"n2"}, IndexFix: {"n2"},
	} {
		var last IndexReport
		err := IndexWork{Do: do}.each(t.Context(), s, func(r IndexReport) { last = r })
		if err != nil || !slices.Equal(last.Uncleared, want) {
			t.Errorf("%s: got %q and %v, want %q", do, last.Uncleared, err, want)
		}
	}
}
