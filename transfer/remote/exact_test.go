package remote_test

import (
	"fmt"
	"slices"
	"testing"
)

// TestExact checks that names, and the UIDs of later runs, stay as they are.
func TestExact(t *testing.T) {
	inbox := newBox("INBOX", "", "a")
	there := &oldServer{
		caps:       "NAMESPACE",
		namespaces: `(("INBOX." ".")) NIL NIL`,
		boxes:      []*oldMailbox{inbox, newBox("INBOX.Gesendet.a/b", `\Sent`, "b"), newBox("INBOX.All", `\All`, "c")},
	}
	bring(t, there, func(n *localAccount) {
		n.o.Exact = true
		n.whole()
		inbox.next += 5
		inbox.add(letterOf("a")) // the same message again
		inbox.next += 5
		n.whole()

		list, err := n.store.List(n.Context())
		if err != nil {
			n.Fatal(err)
		}
		var got []string
		for _, info := range list {
			for row, err := range n.store.Rows(n.Context(), info.ID, 1) {
				if err != nil {
					n.Fatal(err)
				}
				got = append(got, fmt.Sprintf("%s %d of %d %v", info.Name, row.UID, info.Counts.UIDNext, info.SpecialUse))
			}
		}
		describe := func(name string, b *oldMailbox, i int, use string) string {
			return fmt.Sprintf("%s %d of %d [%s]", name, b.messages[i].uid, b.next, use)
		}
		want := []string{
			describe("INBOX", inbox, 0, ""),
			describe("INBOX", inbox, 1, ""),
			describe("INBOX/All", there.boxes[2], 0, ""),
			describe("INBOX/Gesendet/a.b", there.boxes[1], 0, `\Sent`),
		}
		if !slices.Equal(got, want) {
			n.Errorf("got %q, want %q", got, want)
		}
	})
}
