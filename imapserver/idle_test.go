package imapserver_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/imapserver"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A hookedListener calls the function in its field after each write to a client.
type hookedListener struct {
	net.Listener
	wrote func()
}

func (l hookedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return hookedConn{c.(*net.TCPConn), l.wrote}, nil
}

type hookedConn struct {
	*net.TCPConn
	wrote func()
}

func (c hookedConn) Write(p []byte) (int, error) {
	n, err := c.TCPConn.Write(p)
	c.wrote()
	return n, err
}

// TestDoneAmongNews: each response that the server writes in IDLE causes another change. The client
// can end IDLE nevertheless.
func TestDoneAmongNews(t *testing.T) {
	h := newHost(t, imapserver.DefaultSettings())
	h.deliver(1, 100)
	info, err := h.store.Lookup(t.Context(), h.user.Account, "INBOX")
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.WithoutCancel(t.Context()) // the last BYE is written after the test
	op := imap.StoreFlagsDel
	h.serve(hookedListener{ln, func() {
		op = imap.StoreFlagsAdd + imap.StoreFlagsDel - op
		_, err := h.store.UpdateFlags(ctx, info.ID, imap.UIDSetNum(1), mailstore.FlagUpdate{Op: op, Flags: mailbox.Flags{System: mailbox.Flagged}})
		if err != nil {
			t.Error(err)
		}
	}}, imapserver.ListenerOptions{})
	c := h.login(ln.Addr().String())
	c.idle()
	c.send("DONE\r\n")
	for end := time.Now().Add(testTimeout); time.Now().Before(end); {
		if strings.HasPrefix(c.line(), "i OK") {
			return
		}
	}
	t.Error("DONE is not read while there are changes to report")
}
