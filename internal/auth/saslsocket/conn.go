package saslsocket

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/frontend"
)

// A conn is one connection of a mail server. One goroutine reads its commands, another writes the
// answers, and each login is checked on a goroutine of its own.
type conn struct {
	net.Conn
	srv     *Server
	ctx     context.Context // ends with the Server
	logins  logins
	checks  errgroup.Group // limited, so that a client that reads no answers has to wait
	answers chan string    // lines to write; hangUp closes the connection
}

// If the answer to be sent is hangUp, write closes the connection.
const hangUp = ""

func (s *Server) open(ctx context.Context, nc net.Conn) *conn {
	c := &conn{
		Conn:    nc,
		srv:     s,
		ctx:     ctx,
		logins:  logins{limit: s.o.MaxLogins, all: make(map[uint32]*login)},
		answers: make(chan string),
	}
	c.checks.SetLimit(2 * s.o.MaxLogins)
	return c
}

func (c *conn) Remote() netip.Addr    { return frontend.AddressOf(c) }
func (c *conn) Leave(frontend.Reason) { c.SetReadDeadline(time.Unix(1, 0)) }

// Serve serves the connection until the client disconnects, breaks the protocol, or must leave.
func (c *conn) Serve() {
	written := make(chan struct{})
	go func() {
		defer close(written)
		c.write()
	}()

	c.answers <- c.greeting()
	err := c.read(bufio.NewReaderSize(c, maxLine))
	if fault, ok := errors.AsType[protocolError](err); ok {
		c.srv.complain("connection of a mail server ended", fault)
	}
	c.checks.Wait() // no check returns an error
	close(c.answers)
	<-written
}

// greeting returns the server's part of the handshake. Clients wait for it before they send
// anything, and expect MECH before SPID.
func (c *conn) greeting() string {
	var b strings.Builder
	b.WriteString("VERSION\t1\t1\n")
	for _, mechanism := range c.srv.o.Auth.Mechanisms() {
		property := "plaintext" // the client sends a secret
		if mechanism == auth.SCRAM {
			property = "mutual-auth"
		}
		fmt.Fprintf(&b, "MECH\t%s\t%s\n", mechanism, property)
	}
	cookie := make([]byte, 16)
	rand.Read(cookie)
	fmt.Fprintf(&b, "SPID\t%d\nCUID\t%d\nCOOKIE\t%x\nDONE\n", os.Getpid(), c.srv.connected.Add(1), cookie)
	return b.String()
}

// write writes the answers until the channel is closed. After an error or hangUp, it drops all
// further answers.
func (c *conn) write() {
	for answer := range c.answers {
		if answer == hangUp {
			break
		}
		if _, err := io.WriteString(c, answer); err != nil {
			break
		}
	}
	c.Close() // ends read
	for range c.answers {
	}
}

// read reads and runs commands. Its error is never nil.
func (c *conn) read(r *bufio.Reader) error {
	for first := true; ; first = false {
		line, err := r.ReadSlice('\n')
		if errors.Is(err, bufio.ErrBufferFull) {
			return errTooLong
		} else if err != nil {
			return err // an unfinished line may lack the end of a password
		}
		cmd, err := parse(strings.TrimRight(string(line), "\r\n"))
		if err != nil {
			return err
		}
		if first != (cmd.verb == "VERSION") {
			return errFirst
		}
		if err := c.run(cmd); err != nil {
			return err
		}
	}
}

// run starts the work for a command. An error ends the connection.
func (c *conn) run(cmd command) error {
	var l *login
	switch cmd.verb {
	case "AUTH":
		l = &login{command: cmd}
		known := false
		if slices.Contains(c.srv.o.Auth.Mechanisms(), cmd.mechanism) {
			l.exchange, known = c.exchange(l).Server(cmd.mechanism)
		}
		if !known {
			c.answers <- l.fail(refusal{reason: "unknown mechanism"})
			return nil
		}
		ok, err := c.logins.add(l)
		if err != nil {
			return err
		}
		if !ok {
			c.answers <- l.fail(refusal{"too many logins at the same time", temporary})
			return nil
		}
	case "CONT":
		var err error
		l, err = c.logins.resume(cmd.id)
		if err != nil {
			return err
		}
		if l == nil {
			c.answers <- (&login{command: cmd}).fail(refusal{"this login has taken too long", temporary})
			return nil
		}
	case "CANCEL":
		c.logins.cancel(cmd.id)
		return nil
	default:
		return nil
	}
	c.checks.Go(func() error {
		c.check(l, cmd)
		return nil
	})
	return nil
}
