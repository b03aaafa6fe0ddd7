package upstream_test

import (
	"context"
	"net"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/starling-mail/starling/internal/proxy/upstream"
)

// A labelConn makes a server look like Gmail: the labels of a message are its keywords, and its
// flags do not show them.
type labelConn struct {
	net.Conn
	unread string
}

var (
	labelCommands  = strings.NewReplacer("X-GM-LABELS", "FLAGS")
	labelGreeting  = strings.NewReplacer(" QRESYNC", " X-GM-EXT-1")
	flagsInFetches = regexp.MustCompile(`(FETCH \(.*)FLAGS \((\w*) ?[^)]*\)`)
)

func (c *labelConn) Write(p []byte) (int, error) {
	_, err := c.Conn.Write([]byte(labelCommands.Replace(string(p))))
	return len(p), err
}

func (c *labelConn) Read(p []byte) (int, error) {
	if c.unread == "" {
		n, err := c.Conn.Read(p)
		if err != nil {
			return 0, err
		}
		c.unread = flagsInFetches.ReplaceAllString(labelGreeting.Replace(string(p[:n])), "${1}FLAGS () X-GM-LABELS ($2)")
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// TestLabelChanges: clients that use labels learn of changed ones on all nodes, by NOOP, in IDLE and
// in the answer to STORE. Other clients never get the item.
func TestLabelChanges(t *testing.T) {
	asGmail := func(o *upstream.ServerOptions) {
		connect := o.Dialer.Connect
		o.Dialer.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := connect(ctx, network, address)
			return &labelConn{Conn: c}, err
		}
	}
	onSite(t, 2, asGmail, func(s *site) {
		direct := s.direct()
		direct.ok(appendTo("INBOX", "one"))
		direct.ok("SELECT INBOX")
		polling := s.client(0, "secret", "SELECT INBOX", "UID FETCH 1 (X-GM-LABELS)")
		idling := s.client(1, "secret", "SELECT INBOX", "UID FETCH 1 (X-GM-LABELS)")
		plain := s.client(0, "secret", "SELECT INBOX")
		idling.Send("i IDLE\r\n")
		elapse(time.Second)

		direct.ok("STORE 1 FLAGS (Work)")
		polling.ok("NOOP", "X-GM-LABELS (Work)")
		elapse(time.Second)
		if got := idling.received(); !strings.Contains(got, "X-GM-LABELS (Work)") {
			s.Errorf("in IDLE: %q", got)
		}
		if got := plain.ok("NOOP"); strings.Contains(got, "X-GM-LABELS") {
			s.Errorf("a client without labels gets %q", got)
		}
		plain.ok("UID STORE 1 X-GM-LABELS (Home)", "X-GM-LABELS (Home)")
	})
}
