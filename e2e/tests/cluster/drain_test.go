//go:build unix

package cluster

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e"
	"github.com/starling-mail/starling/e2e/node"
	"github.com/starling-mail/starling/e2e/testhost"
)

// TestClusterDrain drains a node while many of its clients idle and another client appends mail.
// All clients receive BYE, one group after the other, and continue on the other node. All
// acknowledged mail is there (P9). The drained node refuses clients on all ports until the drain is
// ended. Finally a command makes this node leave the cluster.
func TestClusterDrain(t *testing.T) {
	t.Parallel()
	const idlers, group = 45, 10
	db := e2e.StartPostgres(t)
	p := e2e.Plan{Repair: "1h", Spots: e2e.LoopbackSpots(t, 2), Settings: node.Settings{"store": {"kind": "postgres", "postgres": map[string]any{
		"dsn": db.URL("postgres"), "connections": 4, "blobs": filepath.Join(t.TempDir(), "blobs"),
	}}}}
	admin, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	p.Spots[0].Settings = node.Settings{"admin": {"listen": admin}}
	nodes := p.Start(t)
	one, two := nodes[0], nodes[1]
	e2e.AwaitReady(t, admin, http.StatusOK, "ready")

	var clients []*e2e.RawConn
	for i := range idlers {
		clients = append(clients, e2e.Idling(t, one, i%3 == 0))
	}
	writing := make(chan struct{})
	written := make(chan []string)
	go func() { written <- appendUntilBye(t, one, writing) }()
	<-writing
	moved := make([]*e2e.RawConn, idlers)
	var moving sync.WaitGroup
	for i, c := range clients {
		moving.Go(func() {
			if err := c.UntilBye(); err != nil {
				t.Errorf("client %d: %v", i, err)
			}
		})
	}
	out, err := one.Run(t.Context(), "", "cluster", "drain", "--delay", "100ms", "--group", fmt.Sprint(group), "--every", "200ms")
	if err != nil {
		t.Fatal(err)
	}
	moving.Wait()
	acknowledged := <-written
	if t.Failed() {
		t.FailNow()
	}
	for i := range clients {
		moved[i] = e2e.Idling(t, two, i%3 == 0)
	}
	// All clients except the writer are idle, so no group has to wait for the end of a command.
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if first, last := lines[0], lines[len(lines)-1]; !strings.HasPrefix(first, "no longer ready; new connections will be refused in 100ms") || last != "drained" {
		t.Errorf("the drain printed:\n%s", out)
	}
	if groups := strings.Count(out, " clients left\n"); groups < idlers/group {
		t.Errorf("the clients left in %d groups:\n%s", groups, out)
	}

	t.Run("nothing is lost", func(t *testing.T) {
		reader := e2e.Login(t, two, nil)
		there := e2e.FlagsBySubject(t, reader, "INBOX")
		for _, subject := range acknowledged {
			if _, ok := there[subject]; !ok {
				t.Errorf("%q was acknowledged but is lost", subject)
			}
		}
		t.Logf("%d messages acknowledged, %d in the mailbox", len(acknowledged), len(there))
		e2e.Append(t, reader, "INBOX", e2e.Mail("for all"))
		for _, c := range moved {
			c.Expect(t, e2e.Soon, fmt.Sprintf("* %d EXISTS", len(there)+1), "")
		}
	})
	t.Run("clients are refused", func(t *testing.T) {
		for _, addr := range []string{one.IMAP, one.IMAPS} {
			if c, err := net.Dial("tcp", addr); err == nil {
				c.Close()
				t.Errorf("the draining node accepts connections on %s", addr)
			}
		}
		if got := greeting(t, one.LMTP); !strings.HasPrefix(got, "421 ") {
			t.Errorf("LMTP greets with %q", got)
		}
		e2e.AwaitReady(t, admin, http.StatusServiceUnavailable, "draining")
		e2e.Within(t, e2e.Soon, "the other node knows that node 1 is draining", func() bool { return stateOn(t, two, "n1") == "draining" })
	})
	t.Run("off", func(t *testing.T) {
		if _, err := one.Run(t.Context(), "", "cluster", "drain", "--off"); err != nil {
			t.Fatal(err)
		}
		e2e.AwaitReady(t, admin, http.StatusOK, "ready")
		if got := greeting(t, one.LMTP); !strings.HasPrefix(got, "220 ") {
			t.Errorf("LMTP greets with %q", got)
		}
		c := e2e.Idling(t, one, true)
		e2e.Append(t, e2e.Login(t, two, nil), "INBOX", e2e.Mail("for one"))
		c.Expect(t, e2e.Soon, "* ", "EXISTS")
		e2e.Within(t, e2e.Soon, "the other node knows that node 1 accepts clients again", func() bool { return stateOn(t, two, "n1") == "serving" })
	})
	t.Run("leave", func(t *testing.T) {
		c := e2e.Idling(t, one, false)
		out, err := one.Run(t.Context(), "", "cluster", "leave", "--delay", "0s", "--every", "10ms")
		if err != nil || !strings.HasSuffix(out, "drained\nthe node is stopping\n") {
			t.Errorf("%v\n%s", err, out)
		}
		if err := c.UntilBye(); err != nil {
			t.Error(err)
		}
		if code, err := one.Wait(e2e.Soon); err != nil || code != 0 {
			t.Errorf("exit code %d, %v", code, err)
		}
		e2e.AwaitStreams(t, two, 0)
	})
}

// appendUntilBye appends messages as fast as possible until the server says BYE between two of
// them. It returns the subjects of the acknowledged messages. After the first message it closes the
// channel begun.
func appendUntilBye(t *testing.T, n *node.Node, begun chan<- struct{}) (subjects []string) {
	nc, err := net.Dial("tcp", n.IMAP)
	if err != nil {
		t.Error(err)
		return nil
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(e2e.Soon))
	r := bufio.NewReader(nc)
	// await reads up to a line that begins with prefix, and returns false at BYE.
	await := func(prefix string) bool {
		for {
			text, err := r.ReadString('\n')
			if err != nil {
				t.Errorf("the writer did not receive %q: %v", prefix, err)
				return false
			}
			if strings.HasPrefix(text, prefix) {
				return true
			}
			if strings.HasPrefix(text, "* BYE [UNAVAILABLE]") {
				return false
			}
		}
	}
	fmt.Fprintf(nc, "a LOGIN %q %q\r\n", e2e.User, e2e.Password)
	for ok := await("a OK"); ok; {
		subject := fmt.Sprintf("stored %d", len(subjects))
		text := e2e.Mail(subject)
		fmt.Fprintf(nc, "b APPEND INBOX {%d+}\r\n%s\r\n", len(text), text)
		if ok = await("b OK"); ok {
			if subjects = append(subjects, subject); len(subjects) == 1 {
				close(begun)
			}
		}
	}
	if len(subjects) == 0 {
		close(begun)
	}
	return subjects
}

// greeting returns the first line from a server.
func greeting(t *testing.T, addr string) string {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(e2e.Soon))
	text, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// stateOn returns the state of the node other, as seen by n.
func stateOn(t *testing.T, n *node.Node, other string) string {
	t.Helper()
	out, err := n.Run(t.Context(), "", "cluster", "members", "--json")
	if err != nil {
		t.Fatal(err)
	}
	var c struct {
		Members []struct {
			Name     string
			Draining bool
		}
	}
	if err := json.Unmarshal([]byte(out), &c); err != nil {
		t.Fatal(err)
	}
	for _, m := range c.Members {
		if m.Name == other && m.Draining {
			return "draining"
		} else if m.Name == other {
			return "serving"
		}
	}
	return "unknown"
}
