package imapimport_test

import (
	"strings"
	"testing"

	"github.com/starling-mail/starling/internal/transfer/imapimport"
)

// TestTwoServers imports accounts from two servers into one local account. The user has the same
// name on both servers. Expunge must not delete the mail of one server because it does not exist on
// the other.
func TestTwoServers(t *testing.T) {
	first := &oldServer{boxes: []*oldMailbox{newBox("INBOX", "", "a", "b"), newBox("Work", "", "c"), newBox("Old", "", "d")}}
	second := &oldServer{boxes: []*oldMailbox{newBox("INBOX", ""), newBox("Work", "")}}
	for _, b := range second.boxes {
		b.next = 9
	}
	second.boxes[0].add(letterOf("e"))
	bring(t, first, func(n *localAccount) {
		n.whole()
		n.oldServer, n.addr = second, "second.example.org:143"
		n.o = imapimport.Options{Expunge: true}
		for range 2 {
			if r := n.whole(); r.Removed > 0 {
				t.Errorf("%d messages were deleted\n%s", r.Removed, strings.Join(n.warned, "\n"))
			}
			n.has("INBOX: a, b, e", "Work: c", "Old: d")
		}
	})
}

// TestSingleWrongLine checks the error text for a list in which no line has a valid number of
// columns.
func TestSingleWrongLine(t *testing.T) {
	_, err := imapimport.ReadUsers(strings.NewReader("eve;eve;a;b\n"), false)
	if err == nil || !strings.Contains(err.Error(), "4 columns, but at most 3 are possible") {
		t.Error(err)
	}
}
