package passthrough

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/telemetry/errorlog"
)

// RefusalsOf returns the latest refused commands of a user, also of clients that have gone. A nil
// Server has none. After the login, the proxy reads only the replies of submission.
func (s *Server) RefusalsOf(user string) []errorlog.Entry {
	if s == nil {
		return nil
	}
	return s.refusals.Of(user)
}

// NotReading reports whether the client has stopped accepting the data that waits for it.
func (s *Session) NotReading() bool { return s.client.conn.Stalled() }

// ServerText returns the server's answer to a refused login, for package auth.
func (e refusedError) ServerText() string { return e.joined() }

// loggableCommands are the commands, besides submitCommands, whose names may be logged. Any other
// first word of a line may be a password.
var loggableCommands = strings.Fields(`AUTH STARTTLS XCLIENT XFORWARD
	USER PASS APOP CAPA STLS STAT LIST RETR DELE TOP UIDL
	AUTHENTICATE CAPABILITY LISTSCRIPTS GETSCRIPT PUTSCRIPT SETACTIVE DELETESCRIPT`)

// noteRefusal records the reply to a command line, unless it accepts the command.
func (c *client) noteRefusal(line string, reply []string) {
	status, text, negative := parseRefusal(reply)
	if !negative {
		return
	}
	name, _, _ := strings.Cut(line, " ")
	name = strings.ToUpper(name)
	if !slices.Contains(submitCommands, name) && !slices.Contains(loggableCommands, name) {
		name = errorlog.UnknownCommand
	}
	r := errorlog.Refusal{Protocol: string(c.o.Service), Address: c.remote, Command: name, Status: status, Text: text}
	if s := c.session.Load(); s != nil {
		r.User = s.User
		r.Session = s.ID
	}
	c.srv.refusals.Add(r)
}

// parseRefusal splits a negative reply of POP3, ManageSieve or SMTP.
func parseRefusal(reply []string) (status, text string, negative bool) {
	if len(reply) == 0 {
		return "", "", false
	}
	status, text, _ = strings.Cut(reply[len(reply)-1], " ")
	if status == "-ERR" || status == "NO" {
		return status, text, true
	}
	const codeLength = 3
	if len(status) != codeLength || status[0] != '4' && status[0] != '5' {
		return "", "", false
	}
	var parts []string
	for _, line := range reply {
		parts = append(parts, line[min(len(line), codeLength+1):])
	}
	return status, strings.Join(parts, " "), true
}

// say writes a reply to a client that has not logged in, and keeps it for runCommand.
func (c *client) say(lines ...string) error {
	c.reply = lines
	return c.lineConn.say(lines...)
}

// runCommand handles a command before the login, and records its refusal. Options.Login records
// refused logins.
func (c *client) runCommand(p protocol, line string) error {
	attempts := c.attempts
	err := p.command(c, line)
	if c.attempts == attempts {
		c.noteRefusal(line, c.reply)
	}
	c.reply = nil
	return err
}

// noteLoginLimit records a login that is right, but exceeds the user's limit of connections.
func (c *client) noteLoginLimit(user string, why error) {
	c.srv.refusals.Add(errorlog.Refusal{
		Protocol: string(c.o.Service),
		User:     user,
		Address:  c.remote,
		Command:  "login",
		Status:   "refused",
		Text:     why.Error(),
	})
}
