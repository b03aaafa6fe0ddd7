package imapclient_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/starling-mail/starling/e2e/testhost"
	"github.com/starling-mail/starling/internal/network/park"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/testsupport/testwait"
)

// An idling is a parked connection, with the server's end of its socket.
type idling struct {
	*testing.T
	conn    *imapclient.Conn
	server  net.Conn
	lines   *bufio.Reader
	updates chan uint32 // the numbers of responses
	result  chan error
	stop    context.CancelFunc
}

// forEachIdling runs f without TLS and with it.
func forEachIdling(t *testing.T, f func(i *idling)) {
	t.Run("plain", func(t *testing.T) { f(startIdling(t, imapclient.Plain)) })
	t.Run("TLS", func(t *testing.T) { f(startIdling(t, imapclient.TLS)) })
}

func startIdling(t *testing.T, security imapclient.Security) *idling {
	i := &idling{T: t, updates: make(chan uint32, 8), result: make(chan error, 1)}
	i.connect(security)
	i.startIdle("s1")
	return i
}

// startIdle returns when the connection is parked. tag is that of its next command.
func (i *idling) startIdle(tag string) {
	lot := park.NewLot(0)
	i.Cleanup(func() {
		i.conn.Close()
		lot.Close()
	})
	i.conn.Updates = func(u imapclient.Update) { i.updates <- u.Num }
	until, stop := context.WithCancel(i.Context())
	i.stop = stop
	wantsNoop := func() bool { return true }
	i.conn.StartIdle(i.Context(), until, lot, wantsNoop, func(err error) { i.result <- err })
	i.hear(tag + " IDLE")
	i.say("+ idling\r\n")
	i.awaitParking()
}

func (i *idling) connect(security imapclient.Security) {
	certFile, keyFile, err := testhost.SelfSigned(i.TempDir())
	i.must(err)
	certificate, err := tls.LoadX509KeyPair(certFile, keyFile)
	i.must(err)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	i.must(err)
	defer ln.Close()
	if security == imapclient.TLS {
		ln = tls.NewListener(ln, &tls.Config{Certificates: []tls.Certificate{certificate}})
	}
	greeted := make(chan error, 1)
	go func() {
		server, err := ln.Accept()
		if err == nil {
			i.server = server
			_, err = io.WriteString(server, "* OK [CAPABILITY IMAP4rev1 IDLE] hi\r\n")
		}
		greeted <- err
	}()
	d := &imapclient.Dialer{
		Addr:     ln.Addr().String(),
		Security: security,
		TLS:      &tls.Config{InsecureSkipVerify: true},
		Limits:   imapclient.DefaultLimits(),
		Timeouts: imapclient.DefaultTimeouts(),
	}
	i.conn, err = d.Dial(i.Context())
	i.must(err)
	i.must(<-greeted)
	i.lines = bufio.NewReader(i.server)
	i.Cleanup(func() {
		i.conn.Close()
		i.server.Close()
	})
}

func (i *idling) must(err error) {
	i.Helper()
	if err != nil {
		i.Fatal(err)
	}
}

func (i *idling) say(text string) {
	i.Helper()
	_, err := io.WriteString(i.server, text)
	i.must(err)
}

func (i *idling) hear(want string) {
	i.Helper()
	line, err := i.lines.ReadString('\n')
	i.must(err)
	same(i, "command", line, want+"\r\n")
}

func (i *idling) awaitParking() {
	i.Helper()
	stacks := make([]byte, 1<<20)
	testwait.Until(i.T, "no goroutine runs IDLE", func() bool {
		n := runtime.Stack(stacks, true)
		return !strings.Contains(string(stacks[:n]), "parkedIdle") && !strings.Contains(string(stacks[:n]), ").StartIdle")
	})
}

// TestParkedIdle: responses wake the connection, however they are divided, and it is parked again.
func TestParkedIdle(t *testing.T) {
	forEachIdling(t, func(i *idling) {
		i.say("* 1 EXISTS\r\n* 2 EX")
		i.say("ISTS\r\n")
		i.say("* 3 EXISTS\r\n")
		same(i, "updates", []uint32{<-i.updates, <-i.updates, <-i.updates}, []uint32{1, 2, 3})
		i.awaitParking()

		i.stop()
		i.hear("DONE")
		i.hear("s2 NOOP")
		i.say("s1 OK\r\n* 4 EXISTS\r\ns2 OK\r\n")
		i.must(<-i.result)
		same(i, "update", <-i.updates, uint32(4))

		i.say("s3 OK\r\n")
		do(i, i.conn, &imapclient.Noop{})
	})
}

// TestParkedIdleFollowsModSeq: a connection that loses its mod-sequence has to select the mailbox again.
func TestParkedIdleFollowsModSeq(t *testing.T) {
	i := &idling{T: t, updates: make(chan uint32, 8), result: make(chan error, 1)}
	i.connect(imapclient.Plain)
	i.say("* 3 EXISTS\r\n* OK [UIDVALIDITY 7] x\r\n* OK [HIGHESTMODSEQ 50] x\r\ns1 OK\r\n")
	do(i, i.conn, &imapclient.Select{Mailbox: "INBOX"})
	i.hear(`s1 SELECT "INBOX"`)
	i.startIdle("s2")
	i.say("* 2 FETCH (UID 2 FLAGS (\\Seen) MODSEQ (51))\r\n")
	<-i.updates
	i.stop()
	i.hear("DONE")
	i.hear("s3 NOOP")
	i.say("s2 OK\r\ns3 OK\r\n")
	i.must(<-i.result)
	same(i, "mod-sequence", i.conn.ModSeq(), 51)
}

func TestParkedIdleEndedByServer(t *testing.T) {
	forEachIdling(t, func(i *idling) {
		i.say("s1 OK enough\r\n")
		i.must(<-i.result)
		i.must(i.conn.Err())
	})
}

func TestParkedIdleAfterBye(t *testing.T) {
	forEachIdling(t, func(i *idling) {
		i.say("* BYE kicked\r\n")
		i.server.Close()
		err := <-i.result
		if _, ok := errors.AsType[*imapclient.ByeError](err); !ok {
			i.Errorf("got %v, want the server's BYE", err)
		}
	})
}

func TestParkedIdleClosed(t *testing.T) {
	forEachIdling(t, func(i *idling) {
		i.conn.Close()
		if err := <-i.result; !errors.Is(err, imapclient.ErrClosed) {
			i.Errorf("got %v, want ErrClosed", err)
		}
	})
}

var waitsForInput = regexp.MustCompile(`\[chan receive\]:\n.*\.AwaitInput\(`)

// TestAwaitInput: each cause ends the wait, and a connection that is still open can go on to IDLE.
func TestAwaitInput(t *testing.T) {
	for name, cause := range map[string]func(i *idling){
		"input":   func(i *idling) { i.say("* BYE\r\n") },
		"hang-up": func(i *idling) { i.server.Close() },
		"close":   func(i *idling) { i.conn.Close() },
		"context": func(i *idling) { i.stop() },
	} {
		t.Run(name, func(t *testing.T) {
			i := &idling{T: t, result: make(chan error, 1)}
			i.connect(imapclient.Plain)
			lot := park.NewLot(0)
			defer lot.Close()
			defer i.conn.Close()
			until, stop := context.WithCancel(t.Context())
			defer stop()
			i.stop = stop
			waited := make(chan bool)
			go func() { waited <- i.conn.AwaitInput(until, lot) }()
			stacks := make([]byte, 1<<20)
			testwait.Until(t, "the connection waits", func() bool {
				return waitsForInput.Match(stacks[:runtime.Stack(stacks, true)])
			})
			cause(i)
			if !<-waited {
				t.Error("the connection has not waited")
			}
			if name != "context" {
				if i.conn.AwaitInput(t.Context(), lot) {
					t.Error("the connection waits again")
				}
				return
			}
			ended, end := context.WithCancel(t.Context())
			i.conn.StartIdle(t.Context(), ended, lot, nil, func(err error) { i.result <- err })
			i.hear("s1 IDLE")
			i.say("+ idling\r\n")
			end()
			i.hear("DONE")
			i.say("s1 OK\r\n")
			i.must(<-i.result)
		})
	}
}
