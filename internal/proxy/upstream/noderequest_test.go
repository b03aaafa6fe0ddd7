package upstream

import (
	"bytes"
	"slices"
	"testing"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/mailbox"
)

// TestRoomRequestLength: a request that is too short or too long is malformed.
func TestRoomRequestLength(t *testing.T) {
	var s Store
	id := mailbox.NewAccountID()
	request := slices.Concat([]byte{nodemsg.Verify, needRoom}, id[:], make([]byte, 1))
	bare := 2 + len(id)
	for size := range len(request) + 1 {
		reply, err := s.Answer(t.Context(), "n2", request[:size])
		answered := err == nil && bytes.Equal(reply, []byte{0})
		if answered != (size == bare) {
			t.Errorf("%d bytes: got %v, %v", size, reply, err)
		}
	}
}
