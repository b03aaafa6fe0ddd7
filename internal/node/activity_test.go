package node

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// startIdling leaves a client of the user in IDLE.
func startIdling(t *testing.T, s *Server, user string) {
	c, err := net.Dial("tcp", s.Addresses()["imap"])
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(testTimeout))
	fmt.Fprintf(c, "a LOGIN %s right-password\r\nb SELECT INBOX\r\nc IDLE\r\n", user)
	for lines := bufio.NewScanner(c); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "+") {
			return
		}
	}
	t.Fatal("IDLE was not accepted")
}

func TestActivityOfStoreAndProxy(t *testing.T) {
	backend := runningNode(t, "")
	addUsers(t, backend, "ada")
	proxy := runningNode(t, fmt.Sprintf("[[upstream]]\nname = 'mail'\naddress = %q\ntls = 'none'\nusers = ['*']\n", backend.Addresses()["imap"]))
	for name, s := range map[string]*Server{"store": backend, "proxy": proxy} {
		startIdling(t, s, "ada")
		changes := func() []status.Change { return s.activity(t.Context(), []string{"n1"}).Changes }
		if got := changes(); len(got) > 0 {
			t.Errorf("%s, before anybody has asked: got %+v, want none", name, got)
		}
		imapSession(t, s, "LOGIN ada right-password", "APPEND INBOX {14+}\r\nSubject: x\r\n\r\n")
		testwait.Until(t, "the "+name+" shows the change", func() bool {
			return slices.ContainsFunc(changes(), func(c status.Change) bool {
				return c.User == "ada" && c.Cause == "APPEND" && c.Node == "n1" && c.Clients > 0 && c.Latency > 0
			})
		})
	}
}
