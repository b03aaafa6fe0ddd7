package node

import (
	"testing"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore/memory"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
)

// TestMayPost asks for mailboxes on which nobody has rights. Only those under "Shared/" refuse mail.
func TestMayPost(t *testing.T) {
	n := &Node{sharing: sharing.Watch(memory.New(memory.Options{}).Open(memory.Node{}), zerolog.Nop())}
	defer n.sharing.Close()
	for _, c := range []struct {
		owner mailbox.User
		want  bool
	}{
		{mailbox.User{Name: "shared@example.org"}, false},
		{mailbox.User{Name: "shared@example.org", Password: "$argon2id$"}, true}, // a person
		{mailbox.User{Name: "alice@example.org"}, true},
	} {
		if got := n.mayPost(c.owner, mailbox.NewID()); got != c.want {
			t.Errorf("%+v: %v", c.owner, got)
		}
	}
}
