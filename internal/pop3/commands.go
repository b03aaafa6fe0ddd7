package pop3

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// A command is valid in the TRANSACTION state (RFC 1939 §5 to §7). Its first argument, if it has
// one, is the number of a message. An error of run ends the session.
type command struct {
	minArguments, maxArguments int
	run                        func(*Session, context.Context, request) error
}

// A request has the arguments of a command.
type request struct {
	number  int      // of the message
	message *message // nil without arguments
	lines   uint64   // the second argument of TOP
}

var commands = map[string]command{
	"CAPA": {0, 0, (*Session).capa},
	"DELE": {1, 1, (*Session).dele},
	"LIST": {0, 1, (*Session).list},
	"NOOP": {0, 0, (*Session).noop},
	"QUIT": {0, 0, (*Session).update},
	"RETR": {1, 1, (*Session).retr},
	"RSET": {0, 0, (*Session).rset},
	"STAT": {0, 0, (*Session).stat},
	"TOP":  {2, 2, (*Session).top},
	"UIDL": {0, 1, (*Session).uniqueIDs},
}

// run answers one line. No answer repeats the client's text.
func (s *Session) run(ctx context.Context, line string) error {
	name, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
	c, known := commands[strings.ToUpper(name)]
	if !known {
		s.say("-ERR Unknown command")
		return nil
	}
	arguments := strings.Fields(rest)
	if len(arguments) < c.minArguments || len(arguments) > c.maxArguments {
		s.say("-ERR Wrong number of arguments")
		return nil
	}
	req, refusal := s.parse(arguments)
	if refusal != "" {
		s.say("-ERR " + refusal)
		return nil
	}
	return c.run(s, ctx, req)
}

func (s *Session) parse(arguments []string) (req request, refusal string) {
	if len(arguments) == 0 {
		return req, ""
	}
	number, err := strconv.ParseUint(arguments[0], 10, 64)
	if err != nil || number < 1 || number > uint64(len(s.drop.messages)) {
		return req, "There is no such message"
	}
	req.number = int(number)
	req.message = &s.drop.messages[number-1]
	if req.message.deleted {
		return req, "The message is deleted"
	}
	if len(arguments) > 1 {
		req.lines, err = strconv.ParseUint(arguments[1], 10, 64)
		if err != nil {
			return req, "Invalid number of lines"
		}
	}
	return req, ""
}

func (s *Session) capa(context.Context, request) error {
	s.say("+OK")
	s.say("CAPA")
	s.say("RESP-CODES")
	s.say("AUTH-RESP-CODE")
	for _, capability := range Capabilities {
		s.say(capability)
	}
	s.say(".")
	return nil
}

func (s *Session) noop(context.Context, request) error {
	s.say("+OK")
	return nil
}

func (s *Session) stat(context.Context, request) error {
	var count, size int64
	for _, m := range s.drop.messages {
		if !m.deleted {
			count++
			size += m.size
		}
	}
	s.say(fmt.Sprintf("+OK %d %d", count, size))
	return nil
}

func (s *Session) list(_ context.Context, req request) error {
	s.listing(req, func(line []byte, m message) []byte {
		return strconv.AppendInt(line, m.size, 10)
	})
	return nil
}

func (s *Session) uniqueIDs(_ context.Context, req request) error {
	s.listing(req, func(line []byte, m message) []byte {
		return s.uidl.Append(line, uint32(m.uid), s.drop.inbox.UIDValidity)
	})
	return nil
}

// listing answers LIST or UIDL, for one message or for all.
func (s *Session) listing(req request, appendValue func([]byte, message) []byte) {
	var line []byte
	write := func(number int, m message) {
		line = strconv.AppendInt(line[:0], int64(number), 10)
		line = append(line, ' ')
		line = appendValue(line, m)
		line = append(line, "\r\n"...)
		s.w.Write(line)
	}
	if req.message != nil {
		s.w.WriteString("+OK ")
		write(req.number, *req.message)
		return
	}
	s.say("+OK")
	for i, m := range s.drop.messages {
		if !m.deleted {
			write(i+1, m)
		}
	}
	s.say(".")
}

func (s *Session) dele(_ context.Context, req request) error {
	// A client may have sent DELE before it has read the refusal of RETR.
	if req.message.unreadable {
		s.say("-ERR The message could not be read, so it is kept")
		return nil
	}
	req.message.deleted = true
	s.say("+OK")
	return nil
}

func (s *Session) rset(context.Context, request) error {
	s.drop.reset()
	s.say("+OK")
	return nil
}

// update answers QUIT (RFC 1939 §6).
func (s *Session) update(ctx context.Context, _ request) error {
	// A client that has pipelined QUIT, and has gone without its mail, must lose nothing.
	err := s.w.Flush()
	if err != nil {
		return err
	}
	s.quit = true
	s.saveFlags(ctx)
	err = s.drop.expunge(ctx)
	if err != nil {
		s.say("-ERR [SYS/TEMP] Some deleted messages were not removed")
		return err
	}
	s.say("+OK Bye")
	return nil
}
