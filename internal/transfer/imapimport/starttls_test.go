package imapimport

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// TestStartTLSOnDemand checks that an import without TLS asks for STARTTLS only if it cannot log in
// otherwise.
func TestStartTLSOnDemand(t *testing.T) {
	for capabilities, want := range map[string]bool{"STARTTLS LOGINDISABLED": true, "STARTTLS": false} {
		var asked atomic.Bool
		var serving sync.WaitGroup
		connect := func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			serving.Go(func() {
				defer server.Close()
				fmt.Fprintf(server, "* OK [CAPABILITY IMAP4rev1 %s] ready\r\n", capabilities)
				line, _ := bufio.NewReader(server).ReadString('\n')
				if strings.Contains(line, "STARTTLS") {
					asked.Store(true)
				}
			})
			return client, nil
		}
		s := Server{Dialer: &imapclient.Dialer{
			Addr: "127.0.0.1:143", Security: imapclient.Plain, Connect: connect,
			Limits: imapclient.DefaultLimits(), Timeouts: imapclient.DefaultTimeouts(),
		}}
		if c, err := s.dial(t.Context()); err == nil { // the server never completes STARTTLS
			c.Close()
		}
		serving.Wait()
		if asked.Load() != want {
			t.Errorf("%s: STARTTLS was sent: %v", capabilities, asked.Load())
		}
	}
}
