package upstream

import (
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/format/nodemsg"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestMalformedRequestsHaveNoEffect: a node reads a whole list before it acts on the first element.
func TestMalformedRequestsHaveNoEffect(t *testing.T) {
	requests := map[string]func(*testStore) []byte{
		"hint": func(*testStore) []byte { return appendText([]byte{nodemsg.Hint}, "ada") },
	}
	for name, request := range requests {
		t.Run(name, func(t *testing.T) {
			oddServer(t, "IDLE", nil, nil, func(s *testStore, server *scriptedServer) {
				s.hold("192.0.2.7", imapclient.Password("ada", "secret"))
				defer s.Watch(s.lookup("INBOX").ID)()
				pass(time.Second)
				server.came()

				const cutOff = 5 // the first octet of a further element
				if _, err := s.Answer(t.Context(), "other", append(request(s), cutOff)); err == nil {
					t.Error("the malformed request was accepted")
				}
				pass(time.Second)
				if commands := server.came(); len(commands) > 0 {
					t.Errorf("after the malformed request, the server got %q", commands)
				}

				_, err := s.Answer(t.Context(), "other", request(s))
				s.must(err)
				pass(time.Second)
				if len(server.came()) == 0 {
					t.Error("after the valid request, the server got no command")
				}
			})
		})
	}
}
