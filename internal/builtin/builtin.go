// Package builtin serves POP3 for users of the built-in store. Package passthrough has
// verified and answered the login.
package builtin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// Options describe the session of a verified user.
type Options struct {
	Store   mailstore.Mail
	Account mailbox.AccountID
	Confirm func(context.Context) error // asks the store whether the login still holds
}

type session struct {
	Options
	ctx     context.Context
	store   mailstore.Mail
	account mailbox.AccountID
	r       *bufio.Reader
	w       *bufio.Writer
}

// A POP3 is a session of POP3.
type POP3 struct{ drop maildrop }

// OpenPOP3 lists INBOX.
func OpenPOP3(ctx context.Context, o Options) (*POP3, error) {
	p := &POP3{maildrop{session: &session{Options: o, ctx: ctx, store: o.Store, account: o.Account}}}
	return p, p.drop.open()
}

// Serve implements passthrough.LocalSession.
func (p *POP3) Serve(ctx context.Context, conn io.ReadWriter) error {
	d := &p.drop
	d.begin(ctx, conn)
	defer d.w.Flush()
	for line, ok := d.line(); ok; line, ok = d.line() {
		words := append(strings.Fields(strings.ToUpper(line)), "", "", "")
		if err := d.command(words[0], words[1], words[2]); err != nil {
			d.say("-ERR [SYS/TEMP] The store is unavailable")
			return err
		}
		if words[0] == "QUIT" {
			return nil
		}
	}
	return io.EOF
}

func (s *session) begin(ctx context.Context, conn io.ReadWriter) {
	s.ctx = ctx
	s.r = bufio.NewReaderSize(conn, 8<<10)
	s.w = bufio.NewWriter(conn)
}

// Valid reports whether the login still holds.
func (s *session) Valid() bool { return s.Confirm(s.ctx) == nil }

func (s *session) say(format string, args ...any) { fmt.Fprintf(s.w, format+"\r\n", args...) }

func (s *session) line() (string, bool) {
	if s.r.Buffered() == 0 && s.w.Flush() != nil {
		return "", false
	}
	line, err := s.r.ReadSlice('\n')
	return strings.TrimRight(string(line), "\r\n"), err == nil
}
