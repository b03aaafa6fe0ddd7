package passthrough

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
)

// pop3 is POP3 (RFC 1939, RFC 2449, RFC 5034).
type pop3 struct{}

// The response codes are those of RFC 3206.
var pop3Refusals = refusals{wrong: "-ERR [AUTH]", later: "-ERR [SYS/TEMP]", mechanism: "-ERR", syntax: "-ERR"}

func (pop3) greet(c *client) error { return c.say("+OK " + c.srv.greeting(c.srv.o.Hostname+" ready")) }

func (p pop3) command(c *client, line string) error {
	name, arguments, _ := strings.Cut(line, " ")
	name = strings.ToUpper(name)
	switch name {
	case "QUIT":
		c.say("+OK Bye")
		return errQuit
	case "NOOP":
		return c.say("+OK")
	case "CAPA":
		return c.say(p.capabilities(c)...)
	case "STLS":
		if arguments == "" && c.offersTLS() {
			return c.startTLS("+OK Begin TLS")
		}
	case "USER", "PASS", "AUTH":
		if !c.mayLogin() {
			if name == "USER" {
				c.tap().LoginAttempt(arguments, "")
			}
			c.faults++
			return c.say("-ERR [AUTH] Begin TLS with STLS first")
		}
		return p.authenticate(c, name, arguments)
	}
	c.faults++
	return c.say("-ERR Unknown command before the login")
}

// capabilities returns the answer to CAPA. It leaves out UTF8 and LANG of the servers, because these
// commands come before the login (RFC 6856).
func (pop3) capabilities(c *client) []string {
	lines := []string{"+OK", "CAPA", "RESP-CODES", "AUTH-RESP-CODE"}
	if c.offersTLS() {
		lines = append(lines, "STLS")
	}
	if c.mayLogin() {
		lines = append(lines, "USER", "SASL "+strings.Join(c.srv.o.Mechanisms(), " "))
	}
	for _, l := range c.srv.featuresOf(c.ctx, POP3) {
		name, _, _ := strings.Cut(strings.ToUpper(l), " ")
		switch name {
		case "TOP", "UIDL", "PIPELINING", "EXPIRE", "LOGIN-DELAY":
			lines = append(lines, l)
		}
	}
	return append(lines, ".")
}

// authenticate handles the commands that log in.
func (pop3) authenticate(c *client, name, arguments string) error {
	switch {
	case name == "USER" && arguments != "":
		c.user = arguments
		return c.say("+OK")
	case name == "PASS" && c.user != "":
		user := c.user
		c.user = ""
		r, err := c.logIn("USER", auth.Credentials{User: user, Password: arguments})
		return c.answerLogin(r, err, pop3Refusals)
	case name == "AUTH" && arguments == "": // an old way to ask for the mechanisms
		return c.say(slices.Concat([]string{"+OK"}, c.srv.o.Mechanisms(), []string{"."})...)
	case name == "AUTH":
		r, err := c.sasl(arguments, "+ ")
		return c.answerLogin(r, err, pop3Refusals)
	}
	c.faults++
	return c.say("-ERR Malformed command")
}

// sasl runs an exchange in the form of POP3 and SMTP: each challenge is a line that begins with prompt.
func (c *client) sasl(arguments, prompt string) (r response, err error) {
	var first []byte
	// A space at the end is no initial response: an empty one is written "=" (RFC 4954 §4).
	mechanism, initial, _ := strings.Cut(strings.TrimSpace(arguments), " ")
	if initial == "=" {
		first = []byte{}
	} else if initial != "" {
		first, err = decode(strings.TrimSpace(initial))
		if err != nil {
			return r, auth.ErrSASL
		}
	}
	return c.authenticate(mechanism, first, func(challenge string) (string, error) {
		if err := c.say(prompt + challenge); err != nil {
			return "", err
		}
		return c.line()
	})
}

// readPOP3 reads a response of one line.
func readPOP3(s *lineConn) (response, error) {
	line, err := s.line()
	r := response{ok: strings.HasPrefix(line, "+OK"), lines: []string{line}}
	r.challenge = !r.ok && strings.HasPrefix(line, "+")
	upper := strings.ToUpper(line)
	withoutCode := strings.HasPrefix(upper, "-ERR") && !strings.HasPrefix(upper, "-ERR [")
	r.wrong = withoutCode || strings.HasPrefix(upper, "-ERR [AUTH")
	return r, err
}

// readPOP3List reads a response that ends with a dot, if it is not a refusal.
func readPOP3List(s *lineConn) (response, error) {
	r, err := readPOP3(s)
	if err != nil || !r.ok {
		return r, err
	}
	for len(r.lines) <= maxResponse {
		line, err := s.line()
		if err != nil || line == "." {
			return r, err
		}
		r.lines = append(r.lines, line)
	}
	return r, tooLong
}

// trusts is the word in Dovecot's greeting to clients whose XCLIENT it accepts.
const trusts = "[XCLIENT]"

func (pop3) open(s *server) ([]string, error) {
	greeting, err := readPOP3(s.lineConn)
	if err := expectGreeting(greeting, err); err != nil {
		return nil, err
	}
	s.isDovecot = strings.Contains(greeting.joined(), "Dovecot") || strings.Contains(greeting.joined(), trusts)
	if s.needsStartTLS() {
		if err := expect(s.do("STLS", readPOP3)); err != nil {
			return nil, err
		}
		if err := s.startTLS(); err != nil {
			return nil, err
		}
	}
	r, err := s.do("CAPA", readPOP3List) // an old server may refuse it
	if strings.Contains(greeting.lines[0], trusts) {
		r.lines = append(r.lines, trusts)
	}
	return r.lines[min(1, len(r.lines)):], err
}

func (pop3) login(_ context.Context, s *server, c *client) (response, error) {
	if has(s.features, trusts) && c.remote.IsValid() {
		if _, err := s.do("XCLIENT ADDR="+c.remote.WithZone("").String(), readPOP3); err != nil {
			return response{}, err
		}
	}
	offered, _ := fields(s.features, "SASL")
	mechanism, messages := s.saslFor(offered)
	if has(offered, mechanism) {
		// Not all servers take initial responses (RFC 5034 §4).
		return s.exchange("AUTH "+mechanism, messages, "", readPOP3)
	}
	login := s.credentials()
	if !isOwnPassword(login) || strings.ContainsAny(login.User+login.Password, "\r\n") {
		return response{}, fmt.Errorf("the server has no mechanism for these credentials: it lacks %s", s.Mechanism)
	}
	r, err := s.do("USER "+login.User, readPOP3)
	if err != nil || !r.ok {
		return r, err
	}
	s.sentCredentials = true
	return s.do("PASS "+login.Password, readPOP3)
}
