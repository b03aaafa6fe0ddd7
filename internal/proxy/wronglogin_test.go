package proxy

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/starling-mail/starling/config"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

// TestWrongLoginNeedsAccess: Exchange answers a wrong password with OK, but checks it all the same.
func TestWrongLoginNeedsAccess(t *testing.T) {
	for answer, accepted := range map[string]bool{
		"OK done": true,
		"BAD User is authenticated but not connected.": false,
	} {
		dialer := &conn.Dialer{Addr: serverAfterLogin(t, answer), Security: conn.Plain, Limits: conn.DefaultLimits()}
		err := WrongLogin{User: "ada"}.Try(t.Context(), &config.Upstream{}, dialer)
		if (err == nil) != accepted {
			t.Errorf("%s: got %v, want accepted = %t", answer, err, accepted)
		}
	}
}

// serverAfterLogin accepts one connection and its LOGIN, and gives all other commands one answer.
func serverAfterLogin(t *testing.T, answer string) (address string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		c, err := ln.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		const ok = "OK [CAPABILITY IMAP4rev1] ready"
		fmt.Fprintf(c, "* %s\r\n", ok)
		for lines := bufio.NewScanner(c); lines.Scan(); {
			tag, command, _ := strings.Cut(lines.Text(), " ")
			if strings.HasPrefix(command, "LOGIN") {
				fmt.Fprintf(c, "%s %s\r\n", tag, ok)
			} else {
				fmt.Fprintf(c, "%s %s\r\n", tag, answer)
			}
		}
	}()
	return ln.Addr().String()
}
