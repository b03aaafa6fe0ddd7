package node

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/testsupport/rawclient"
)

// A frontPort forwards connections to a server, and can fail in its place.
type frontPort struct {
	t       *testing.T
	address string
	target  string

	listener  net.Listener
	accepting sync.WaitGroup
	copying   sync.WaitGroup
	sockets   []net.Conn // belong to the accepting goroutine while it runs
}

// openFrontPort returns a port that leads to target until the test ends.
func openFrontPort(t *testing.T, target string) *frontPort {
	address, err := testhost.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	p := &frontPort{t: t, address: address, target: target}
	p.listen(p.forward)
	t.Cleanup(p.stop)
	return p
}

// listen passes new connections to serve.
func (p *frontPort) listen(serve func(net.Conn)) {
	listener, err := net.Listen("tcp", p.address)
	if err != nil {
		p.t.Fatal(err)
	}
	p.listener = listener
	p.accepting.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.sockets = append(p.sockets, client)
			serve(client)
		}
	})
}

func (p *frontPort) forward(client net.Conn) {
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		client.Close()
		return
	}
	p.sockets = append(p.sockets, server)
	copyAll := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	p.copying.Go(func() { copyAll(server, client) })
	p.copying.Go(func() { copyAll(client, server) })
}

// refuse refuses new connections, and keeps the open ones.
func (p *frontPort) refuse() {
	p.listener.Close()
	p.accepting.Wait()
}

// stop is like the end of the server.
func (p *frontPort) stop() {
	p.refuse()
	for _, socket := range p.sockets {
		socket.Close()
	}
	p.sockets = nil
	p.copying.Wait()
}

// restartWith replaces the server by one that sends a greeting, answers the first command, and closes the
// connection. TAG in the answer stands for the command's tag.
func (p *frontPort) restartWith(greeting, answer string) {
	p.stop()
	p.listen(func(client net.Conn) {
		p.copying.Go(func() {
			defer client.Close()
			peer := rawclient.NewIMAP(client)
			_ = peer.WriteLine(greeting)
			command, _ := peer.ReadLine()
			tag, _, _ := strings.Cut(command, " ")
			_ = peer.WriteLine(strings.ReplaceAll(answer, "TAG", tag))
		})
	})
}

// restore ends any outage.
func (p *frontPort) restore() {
	p.stop()
	p.listen(p.forward)
}

// An outageSite is a node whose backends and login source are behind frontPorts.
type outageSite struct {
	*testSite
	mode          string
	first, second *frontPort // lead to the same mail
	source        *frontPort
}

// upstream returns an [[upstream]] table. where is its key address or servers.
func (s *outageSite) upstream(name, users, where string) string {
	const table = "\n[[upstream]]\nname = %q\nusers = [%q]\nmode = %q\ntls = 'none'\nkeep_separator = true\n%s\n"
	return fmt.Sprintf(table, name, users, s.mode, where)
}

func (p *frontPort) addressKey() string { return fmt.Sprintf("address = %q", p.address) }

// connectionClosed stands for the answer of a connection that ends without one.
const connectionClosed = "(closed)"

// An outageClient is an IMAP connection that reports failures as texts.
type outageClient struct {
	*rawclient.IMAP
	greeting string
}

func (s *outageSite) connect() *outageClient {
	socket, err := net.Dial("tcp", s.Addresses()[config.ProtocolIMAP])
	s.must(err)
	s.t.Cleanup(func() { socket.Close() })
	s.must(socket.SetDeadline(time.Now().Add(testTimeout)))
	c := &outageClient{IMAP: rawclient.NewIMAP(socket)}
	c.greeting, err = c.ReadLine()
	s.must(err)
	return c
}

// selecting returns a client of ada in her INBOX.
func (s *outageSite) selecting() *outageClient {
	c := s.connect()
	for _, command := range []string{"LOGIN ada correct-horse", "SELECT INBOX"} {
		_, err := c.Run("a", command)
		s.must(err)
	}
	return c
}

// ask returns the tagged response to a command, without its tag.
func (c *outageClient) ask(command string) string { return c.send("a " + command) }

// send sends a line, and returns the next response with the tag a.
func (c *outageClient) send(line string) string {
	_ = c.WriteLine(line) // the read fails too
	untagged, status, err := c.ReadUntil("a ")
	switch {
	case err == nil && len(untagged) == 1 && strings.HasPrefix(untagged[0], "* NO [ALERT]"):
		return untagged[0] + "; " + strings.TrimPrefix(status, "a ")
	case err == nil:
		return strings.TrimPrefix(status, "a ")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return err.Error()
	case len(untagged) > 0 && strings.HasPrefix(untagged[len(untagged)-1], "* BYE"):
		return untagged[len(untagged)-1]
	}
	return connectionClosed
}
