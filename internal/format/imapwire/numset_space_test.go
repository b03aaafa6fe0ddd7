package imapwire

import "testing"

// A space within a set would divide it: NOT 1, 2 would find message 2, and COPY 1, 2 would copy to
// a mailbox named 2.
func TestNoSpaceInSet(t *testing.T) {
	for _, in := range []string{"SEARCH NOT 1, 2", "SEARCH UID 1,  3:*", "SEARCH 1, *", "UID COPY 1, 2", "UID MOVE 1:3, 5 Trash"} {
		if got, err := parse(in); err == nil {
			t.Errorf("%q: %+v", in, got)
		}
	}
}
