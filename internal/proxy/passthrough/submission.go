package passthrough

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// submission is message submission by SMTP (RFC 6409, RFC 4954).
type submission struct{}

var smtpRefusals = refusals{wrong: "535 5.7.8", later: "454 4.7.0", mechanism: "504 5.5.4", syntax: "501 5.5.2"}

func (submission) greet(c *client) error {
	return c.say("220 " + c.srv.o.Hostname + " ESMTP " + c.srv.greeting("ready"))
}

func (p submission) command(c *client, line string) error {
	name, arguments, _ := strings.Cut(line, " ")
	name = strings.ToUpper(name)
	switch {
	case name == "QUIT":
		c.say("221 2.0.0 Bye")
		return errQuit
	case name == "NOOP", name == "RSET":
		return c.say("250 2.0.0 OK")
	case name == "HELO":
		c.helo = arguments
		return c.say("250 " + c.srv.o.Hostname)
	case name == "EHLO":
		c.helo = arguments
		return c.say(p.features(c)...)
	case name == "LHLO": // after a permanent error, the MTA would return its mail
		c.say("421 4.3.5 This port is for submission, not for LMTP")
		return errQuit
	case name == "STARTTLS" && c.offersTLS():
		return c.startTLS("220 2.0.0 Begin TLS")
	case name == "AUTH" && !c.mayLogin():
		c.faults++
		return c.say("538 5.7.11 Begin TLS with STARTTLS first")
	case name == "AUTH" && arguments == "":
		c.faults++
		return c.say(smtpRefusals.syntax + " AUTH needs a mechanism")
	case name == "AUTH":
		r, err := c.sasl(arguments, "334 ")
		return c.answerLogin(r, err, smtpRefusals)
	case name == "MAIL", name == "RCPT", name == "DATA":
		c.faults++
		return c.say("530 5.7.0 Log in first")
	}
	c.faults++
	return c.say("502 5.5.1 Unknown command before the login")
}

// features returns the answer to EHLO. Clients do not repeat EHLO after the login, so they get the
// extensions of the servers. Monitoring probes look for "250-STARTTLS" and "250-AUTH", so neither is
// the last line.
func (submission) features(c *client) []string {
	var lines []string
	if c.offersTLS() {
		lines = append(lines, "STARTTLS")
	}
	if c.mayLogin() {
		lines = append(lines, "AUTH "+strings.Join(c.srv.o.Mechanisms(), " "))
	}
	extensions := usable(c.srv.featuresOf(c.ctx, Submission))
	if len(extensions) == 0 {
		extensions = []string{"OK"} // promises nothing
	}
	return helloReply(c.srv.o.Hostname, append(lines, extensions...))
}

// usable returns the extensions that work through the proxy.
func usable(extensions []string) (lines []string) {
	for _, l := range extensions {
		if name, _, _ := strings.Cut(l, " "); has(submitFeatures, name) {
			lines = append(lines, l)
		}
	}
	return lines
}

// replyPrefixLen is the length of a reply's code with the next character: "250-" if more lines
// follow, and "250 " in the last one.
const replyPrefixLen = len("250-")

// replyText returns the lines of a reply without their codes.
func replyText(r response) (lines []string) {
	for _, l := range r.lines {
		lines = append(lines, l[min(replyPrefixLen, len(l)):])
	}
	return lines
}

// helloReply returns the lines of a positive reply to EHLO.
func helloReply(greeting string, extensions []string) []string {
	lines := append([]string{greeting}, extensions...)
	last := len(lines) - 1
	for i := range last {
		lines[i] = "250-" + lines[i]
	}
	lines[last] = "250 " + lines[last]
	return lines
}

// readSMTP reads a response of one or more lines.
func readSMTP(s *lineConn) (r response, err error) {
	for len(r.lines) < maxResponse {
		line, err := s.line()
		if err != nil {
			return r, err
		}
		r.lines = append(r.lines, line)
		isLast := len(line) < replyPrefixLen || line[replyPrefixLen-1] != '-'
		if isLast {
			r.ok = strings.HasPrefix(line, "2")
			r.challenge = strings.HasPrefix(line, "334")
			r.wrong = strings.HasPrefix(line, "535")
			return r, nil
		}
	}
	return r, tooLong
}

func (p submission) open(s *server) ([]string, error) {
	greeting, err := readSMTP(s.lineConn)
	if err := expectGreeting(greeting, err); err != nil {
		return nil, err
	}
	s.isDovecot = strings.Contains(greeting.joined(), "Dovecot")
	if s.needsStartTLS() {
		if _, err := p.hello(s, s.hostname); err != nil {
			return nil, err
		}
		if err := expect(s.do("STARTTLS", readSMTP)); err != nil {
			return nil, err
		}
		if err := s.startTLS(); err != nil {
			return nil, err
		}
	}
	return p.hello(s, s.hostname)
}

// hello returns the extensions of the server.
func (submission) hello(s *server, name string) ([]string, error) {
	r, err := s.do("EHLO "+name, readSMTP)
	if err := expect(r, err); err != nil {
		return nil, err
	}
	return replyText(r)[1:], nil // the first line is the greeting
}

// heloName matches the names of clients that are passed on: domains and address literals.
var heloName = lazy.Regexp(`^[\w.:\[\]-]+$`)

// maxHeloName is the limit of RFC 5321 §4.5.3.1.2.
const maxHeloName = 255

// maxAuthLine is the longest command that each server takes (RFC 4954 §4), without its end.
const maxAuthLine = 510

// smtpMechanisms returns the mechanisms of a server, also from the old form "AUTH=LOGIN".
func smtpMechanisms(features []string) (list []string) {
	for _, line := range features {
		words := strings.Fields(strings.Replace(line, "=", " ", 1))
		if len(words) > 0 && strings.EqualFold(words[0], "AUTH") {
			list = append(list, words[1:]...)
		}
	}
	return list
}

// takesLoginByXClient reports whether a server leaves the check of passwords to the proxy, as one that was behind
// nginx may do.
func takesLoginByXClient(features []string) bool {
	attributes, _ := fields(features, "XCLIENT")
	return len(smtpMechanisms(features)) == 0 && has(attributes, "LOGIN")
}

func (p submission) login(ctx context.Context, s *server, c *client) (response, error) {
	if takesLoginByXClient(s.features) {
		return p.loginByXClient(ctx, s, c)
	}
	// A server that does not trust this node refuses XCLIENT, and can still check the password. So
	// the response does not matter.
	if _, err := p.describeClient(s, c, ""); err != nil {
		return response{}, err
	}
	mechanism, messages := s.saslFor(smtpMechanisms(s.features))
	command := "AUTH " + mechanism
	withInitial := command + " " + messages[0]
	if len(messages) == 1 && len(withInitial) <= maxAuthLine {
		command = withInitial
		s.sentCredentials = true
		// PLAIN keeps its message to send it again: a challenge means that the server has ignored it.
		if mechanism != "PLAIN" {
			messages = nil
		}
	}
	return s.exchange(command, messages, "", readSMTP)
}

// loginByXClient verifies the credentials, unless that was done before (Target.Verify), and tells
// the server the user's name.
func (p submission) loginByXClient(ctx context.Context, s *server, c *client) (response, error) {
	if s.Verify != nil {
		if err := s.Verify(ctx); err != nil {
			return response{}, fmt.Errorf("%w: %w", ErrVerification, err)
		}
	}
	r, err := p.describeClient(s, c, cmp.Or(s.Name, s.Login.Name))
	if err := expect(r, err); err != nil {
		return r, err
	}
	return response{ok: true, lines: []string{"235 2.7.0 Welcome"}}, nil
}

// describeClient sends XCLIENT, if the server has it, and returns the response. user is empty unless
// the server must take the client as logged in.
func (p submission) describeClient(s *server, c *client, user string) (response, error) {
	attributes, _ := fields(s.features, "XCLIENT")
	command := xclient(attributes, xclientAddress(c.remote), user)
	if command == "" {
		return response{}, nil
	}
	r, err := s.do(command, readSMTP)
	// Postfix refuses addresses of a family that is not in its inet_protocols. The client must not
	// keep this node's address instead, which the server trusts.
	if err == nil && strings.HasPrefix(r.lines[0], "501") && c.remote.IsValid() {
		r, err = s.do(xclient(attributes, xclientUnknown, user), readSMTP)
	}
	if err != nil || !r.ok {
		return r, err
	}
	s.described = true
	// Postfix and Dovecot begin the dialogue again, and now take it for the client's.
	name := s.hostname
	if len(c.helo) <= maxHeloName && heloName().MatchString(c.helo) {
		name = c.helo
	}
	s.features, err = p.hello(s, name)
	return r, err
}

// xclientUnknown is the value of an attribute that the proxy cannot name.
const xclientUnknown = "[UNAVAILABLE]"

// xclientAddress returns the attribute ADDR for a client, or "" for one without an IP address.
func xclientAddress(remote netip.Addr) string {
	switch {
	case remote.Is6():
		return "IPV6:" + remote.WithZone("").String()
	case remote.IsValid():
		return remote.String()
	}
	return ""
}

// xclient returns the command that describes a client to a server with these attributes, or "". The names
// must be reset: otherwise the client keeps the node's host name, and the rights of this name.
func xclient(attributes []string, address, user string) string {
	var b strings.Builder
	add := func(name, value string) {
		if value != "" && has(attributes, name) {
			b.WriteString(" " + name + "=" + value)
		}
	}
	add("NAME", xclientUnknown)
	add("REVERSE_NAME", xclientUnknown)
	add("ADDR", address)
	add("LOGIN", xtext(user))
	if b.Len() == 0 {
		return ""
	}
	return "XCLIENT" + b.String()
}

// xtext encodes a value for XCLIENT (RFC 3461 §4).
func xtext(s string) string {
	var b strings.Builder
	for i := range len(s) {
		if c := s[i]; c <= ' ' || c > '~' || c == '+' || c == '=' {
			fmt.Fprintf(&b, "+%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}
