// Package builtin serves ManageSieve and POP3 for users of the built-in store. Package passthrough has
// verified the login, and reaches this package through a pipe, as it would reach a server.
package builtin

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/rs/zerolog"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Options describe the session of a verified user.
type Options struct {
	Store   mailstore.Mail
	Account mailbox.AccountID
	POP3    bool
	Sends   bool        // scripts may redirect and reply
	Valid   func() bool // asks the store whether the login still holds
	Log     zerolog.Logger
}

type session struct {
	Options
	ctx     context.Context
	store   mailstore.Mail
	account mailbox.AccountID
	r       *bufio.Reader
	w       *bufio.Writer
}

// Dial returns a connection to a new session.
func Dial(o Options) net.Conn {
	client, server := net.Pipe()
	s := &session{o, context.Background(), o.Store, o.Account, bufio.NewReaderSize(server, 8<<10), bufio.NewWriter(server)}
	go func() {
		defer server.Close()
		defer s.w.Flush()
		if o.POP3 {
			s.servePOP3()
		} else {
			s.serveSieve()
		}
	}()
	return client
}

func (s *session) say(format string, args ...any) { fmt.Fprintf(s.w, format+"\r\n", args...) }

func (s *session) line() (string, bool) {
	if s.r.Buffered() == 0 && s.w.Flush() != nil {
		return "", false
	}
	line, err := s.r.ReadSlice('\n')
	return strings.TrimRight(string(line), "\r\n"), err == nil
}
