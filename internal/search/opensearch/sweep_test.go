package opensearch

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/starling-mail/starling/mailbox"
)

// TestIndexedMailboxes: a hit that names no mailbox is an error, so that no sweep acts on a guess.
func TestIndexedMailboxes(t *testing.T) {
	box := mailbox.NewID()
	for sort, want := range map[string][]mailbox.ID{
		`["` + box.String() + `"]`: {box},
		`[]`:                       nil,
		`["no ID"]`:                nil,
	} {
		x := newFake(t, Options{}, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"hits":{"hits":[{"sort":%s}]}}`, sort)
		})
		got, err := x.indexedMailboxes(t.Context(), "")
		if !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("sort %s: %v, %v; want %v", sort, got, err, want)
		}
	}
}
