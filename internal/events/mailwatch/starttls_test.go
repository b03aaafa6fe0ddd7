package mailwatch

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

func TestSingleStartsTLSOnDemand(t *testing.T) {
	for capabilities, want := range map[string]bool{
		"STARTTLS LOGINDISABLED":              true,
		"STARTTLS LOGINDISABLED AUTH=XOAUTH2": false,
		"STARTTLS":                            false,
	} {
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
		s := Single{Dialer: &imapclient.Dialer{Addr: "127.0.0.1:143", Security: imapclient.Plain, Connect: connect, Limits: imapclient.DefaultLimits()}}
		_, _ = s.capabilities(t.Context()) // the server never completes STARTTLS
		serving.Wait()
		if asked.Load() != want {
			t.Errorf("%s: STARTTLS was sent: %v", capabilities, asked.Load())
		}
	}
}
