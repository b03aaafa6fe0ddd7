package upstream

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// sortingFetcher returns a fetcher to a server that gives this answer to SORT, with "$" for the tag.
func sortingFetcher(t *testing.T, told string, caps ...imap.Cap) (*fetcher, *scriptedServer) {
	s := messageServer(func(command string) string {
		if strings.HasPrefix(command, "UID SORT") {
			return told
		}
		return ""
	})
	r := &fetcher{find: s.read(t).find, cache: newCache(1 << 20), caps: imap.CapSet{}}
	for _, c := range caps {
		r.caps[c] = struct{}{}
	}
	return r, s
}

var newestFirst = []imapwire.SortCriterion{{Key: imapwire.SortDate, Reverse: true}, {Key: imapwire.SortSize}}

// TestSortAsksTheServer: only an answer with each message once is used.
func TestSortAsksTheServer(t *testing.T) {
	for told, want := range map[string]string{
		"* SORT 4 2 3\n$ OK\n":        "[4 2 3]",
		"* SORT 4 9 3 2\n$ OK\n":      "[4 3 2]",
		"* SORT 4 2\n$ OK\n":          "[]",
		"* SORT 4 2 2\n$ OK\n":        "[]",
		"* SORT 4 2 3\n$ NO no\n":     "[]",
		"* SORT 4 2 3\n* BYE\n\x00":   "[]",
		"* SORT 4 x 3 2\n$ OK\n":      "[]",
		"$ BAD unknown criterion\n":   "[]",
		"* SEARCH 2 3 4\n$ OK done\n": "[]",
	} {
		r, _ := sortingFetcher(t, told, imap.CapSort)
		if got := fmt.Sprint(r.Sort(t.Context(), inbox, uidSet(2, 4), newestFirst)); got != want {
			t.Errorf("%q gives %s, want %s", told, got, want)
		}
	}
}

// TestSortRemembers: the server is asked again only for further messages, other criteria or another
// owner, and never for criteria that it does not know.
func TestSortRemembers(t *testing.T) {
	r, s := sortingFetcher(t, "* SORT 4 2 3\n$ OK\n", imap.CapSort)
	sort := func(first, last imap.UID, by []imapwire.SortCriterion, want string, asked ...string) {
		t.Helper()
		if got := fmt.Sprint(r.Sort(t.Context(), inbox, imap.UIDSet{{Start: first, Stop: last}}, by)); got != want {
			t.Errorf("%d:%d by %v gives %s, want %s", first, last, by, got, want)
		}
		sameLines(t, "asked", s.take(), asked)
	}
	sort(2, 4, newestFirst, "[4 2 3]", `EXAMINE "INBOX"`, "UID SORT (REVERSE DATE SIZE) UTF-8 UID 2:4")
	sort(3, 4, newestFirst, "[4 3]")
	sort(2, 4, newestFirst, "[4 2 3]")
	sort(2, 5, newestFirst, "[]", "UID SORT (REVERSE DATE SIZE) UTF-8 UID 2:5")
	sort(2, 4, newestFirst[1:], "[4 2 3]", "UID SORT (SIZE) UTF-8 UID 2:4")
	sort(2, 4, []imapwire.SortCriterion{{Key: imapwire.SortDisplayFrom}}, "[]")
	find := r.find
	r.find = func(ctx context.Context, id mailbox.ID) (readTarget, error) {
		target, err := find(ctx, id)
		target.owner++ // another password
		return target, err
	}
	sort(2, 4, newestFirst, "[4 2 3]", "UID SORT (REVERSE DATE SIZE) UTF-8 UID 2:4")
	r.caps = nil
	sort(2, 4, newestFirst, "[]")
}
