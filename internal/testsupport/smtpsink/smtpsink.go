// Package smtpsink is an MTA for tests. It keeps the mail that it gets, and fails at a chosen step.
package smtpsink

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
)

// The steps for Sink.Reply, besides the addresses of recipients.
const (
	Greeting = "greeting"
	Hello    = "EHLO"
	Sender   = "MAIL"
	Data     = "DATA"
	Dot      = "."
)

// The failures without a reply. At Dot, the Sink has the mail all the same.
const (
	Close = "close"
	Hang  = "hang"
)

// A Mail is a message with its envelope.
type Mail struct {
	From, Parameters string // of MAIL
	To               []string
	Text             string
}

// A Sink serves until its test ends.
type Sink struct {
	// Hanging gets a value when a connection begins to hang.
	Hanging chan struct{}

	t       testing.TB
	serving sync.WaitGroup

	mu      sync.Mutex
	replies map[string]string
	mails   []Mail
}

// New returns a Sink that accepts all mail.
func New(t testing.TB) *Sink {
	s := &Sink{t: t, replies: make(map[string]string), Hanging: make(chan struct{}, 100)}
	t.Cleanup(s.serving.Wait)
	return s
}

// Reply sets the reply to a step, or Close or Hang. An empty reply restores the default.
func (s *Sink) Reply(step, reply string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replies[step] = reply
}

// Take returns the mails since the last call.
func (s *Sink) Take() []Mail {
	s.mu.Lock()
	defer s.mu.Unlock()
	mails := s.mails
	s.mails = nil
	return mails
}

// Dial connects without a socket.
func (s *Sink) Dial(ctx context.Context, _ string) (net.Conn, error) {
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	client, server := net.Pipe()
	s.serving.Go(func() { s.serve(server) })
	return client, nil
}

// Listen returns an address on the loopback interface.
func (s *Sink) Listen() string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	context.AfterFunc(s.t.Context(), func() { ln.Close() })
	s.serving.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			s.serving.Go(func() { s.serve(conn) })
		}
	})
	return ln.Addr().String()
}

func (s *Sink) serve(conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(s.t.Context(), func() { conn.Close() })()
	in := bufio.NewReader(conn)
	s.send(conn, s.reply(Greeting, "220 sink.example.net"))
	var mail Mail
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		_, argument, _ := strings.Cut(strings.TrimSpace(line), "<")
		address, parameters, _ := strings.CutLast(argument, ">")
		switch line[:min(len(line), 4)] {
		case "EHLO":
			s.send(conn, s.reply(Hello, "250-sink.example.net\r\n250-SMTPUTF8\r\n250 8BITMIME"))
		case "MAIL":
			mail = Mail{From: address, Parameters: strings.TrimSpace(parameters)}
			s.send(conn, s.reply(Sender, "250 ok"))
		case "RCPT":
			if s.send(conn, s.reply(address, "250 ok")) {
				mail.To = append(mail.To, address)
			}
		case "DATA":
			if s.send(conn, s.reply(Data, "354 go on")) {
				s.receive(conn, in, mail)
			}
		default:
			return
		}
	}
}

func (s *Sink) receive(conn net.Conn, in *bufio.Reader, mail Mail) {
	var text strings.Builder
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			return
		}
		if line == ".\r\n" {
			break
		}
		text.WriteString(strings.TrimPrefix(line, "."))
	}
	mail.Text = text.String()
	reply := s.reply(Dot, "250 queued")
	if reply[0] != '4' && reply[0] != '5' {
		s.mu.Lock()
		s.mails = append(s.mails, mail)
		s.mu.Unlock()
	}
	s.send(conn, reply)
}

func (s *Sink) reply(step, usual string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.replies[step], usual)
}

// send reports whether the reply is positive.
func (s *Sink) send(conn net.Conn, reply string) bool {
	switch reply {
	case Hang:
		s.Hanging <- struct{}{}
		io.Copy(io.Discard, conn)
	case Close:
		conn.Close()
	default:
		io.WriteString(conn, reply+"\r\n")
	}
	return reply[0] == '2' || reply[0] == '3'
}
