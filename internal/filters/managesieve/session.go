package managesieve

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/format/sievewire"
	"github.com/starling-mail/starling/mailbox"
)

// A Session belongs to one client that has logged in. The caller sets all exported fields.
type Session struct {
	Editor *filters.Editor
	Owner  filters.Owner
	Author filters.Author
	// Confirm asks the store whether the login still holds (P10). An error of the kind Unavailable
	// refuses one command, and any other one ends the session.
	Confirm func(context.Context) error

	w *bufio.Writer // keeps its first error, which the next Flush returns
}

// Serve answers commands, and returns nil after LOGOUT. It implements passthrough.LocalSession.
func (s *Session) Serve(ctx context.Context, conn io.ReadWriter) error {
	s.w = bufio.NewWriter(conn)
	err := s.serve(ctx, bufio.NewReaderSize(flushingReader{conn, s.w}, maxLine))
	if errors.Is(err, errLongLine) || errors.Is(err, sievewire.ErrTooLong) {
		s.say(status{result: "BYE", text: err.Error()}.String())
	}
	flushErr := s.w.Flush()
	if err != nil {
		return err
	}
	return flushErr
}

func (s *Session) serve(ctx context.Context, r *bufio.Reader) error {
	for ctx.Err() == nil {
		words, err := readCommand(r)
		if fault, ok := errors.AsType[sievewire.SyntaxError](err); ok {
			s.say(no(string(fault)).String())
			continue
		}
		if err != nil {
			return err
		}
		if len(words) == 0 {
			continue
		}
		name, args := strings.ToUpper(words[0]), words[1:]
		answer, err := s.run(ctx, name, args)
		if err != nil {
			return err
		}
		s.say(answer.String())
		if name == "LOGOUT" && answer == done {
			return nil
		}
	}
	return ctx.Err()
}

// run runs a command whose arguments have arrived. Its error ends the session.
func (s *Session) run(ctx context.Context, name string, args []string) (status, error) {
	c, known := commands[name]
	switch {
	case name == "AUTHENTICATE" || name == "STARTTLS": // RFC 5804 §2.1 and §2.2
		return no(name + " is not allowed after the login"), nil
	case name == "NOOP" && len(args) == 1: // RFC 5804 §2.13
		return status{result: "OK", code: "TAG " + sievewire.String(args[0]), text: done.text}, nil
	case !known:
		return no("Unknown command"), nil
	case len(args) != c.arguments:
		return no("Wrong number of arguments for " + name), nil
	}
	if c.usesStore {
		err := s.Confirm(ctx)
		if mailbox.KindOf(err) == mailbox.Unavailable {
			return s.statusOf(name, err), nil
		}
		if err != nil {
			return status{}, err
		}
	}
	err := c.run(s, ctx, args)
	if err != nil && ctx.Err() != nil {
		return status{}, ctx.Err()
	}
	return s.statusOf(name, err), nil
}

func (s *Session) say(line string) {
	s.w.WriteString(line)
	s.w.WriteString("\r\n")
}

// A flushingReader sends the answers before it waits for the client, so that pipelined commands
// share a write.
type flushingReader struct {
	r io.Reader
	w *bufio.Writer
}

func (f flushingReader) Read(b []byte) (int, error) {
	if err := f.w.Flush(); err != nil {
		return 0, err
	}
	return f.r.Read(b)
}
