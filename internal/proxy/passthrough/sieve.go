package passthrough

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/format/sievewire"
)

// sieve is ManageSieve (RFC 5804).
type sieve struct{}

// Clients must keep to the grammar, as they must after the login. Servers need not.
const strict, lenient = false, true

var sieveRefusals = refusals{wrong: "NO", later: "NO (TRYLATER)", mechanism: "NO", syntax: "NO", text: sievewire.Quote}

// sieveLoginCapabilities concern the connection and the login, which the proxy handles itself. So
// clients do not get those of the servers.
var sieveLoginCapabilities = []string{"IMPLEMENTATION", "SASL", "STARTTLS", "XCLIENT", "OWNER", "UNAUTHENTICATE"}

func (p sieve) greet(c *client) error { return c.say(p.capabilities(c)...) }

// capabilities returns the greeting, which is also the answer to CAPABILITY. Clients learn from it which
// filters the server understands, and some do not ask again after the login.
func (sieve) capabilities(c *client) []string {
	lines := []string{`"IMPLEMENTATION" "Starling"`}
	for _, l := range c.srv.featuresOf(c.ctx, ManageSieve) {
		name, _, _ := strings.Cut(l, " ")
		if !has(sieveLoginCapabilities, strings.Trim(name, `"`)) {
			lines = append(lines, l)
		}
	}
	if _, ok := fields(lines, `"SIEVE"`); !ok {
		lines = append(lines, `"SIEVE" "fileinto"`, `"VERSION" "1.0"`) // required by §1.7
	}
	mechanisms := ""
	if c.mayLogin() {
		mechanisms = strings.Join(c.srv.o.Mechanisms(), " ")
	}
	lines = append(lines, `"SASL" `+sievewire.Quote(mechanisms))
	if c.offersTLS() {
		lines = append(lines, `"STARTTLS"`)
	}
	return append(lines, `OK "`+c.srv.greeting(c.srv.o.Hostname+" ready")+`"`)
}

func (p sieve) command(c *client, line string) error {
	words, err := c.readStrings(line, strict)
	if fault, ok := errors.AsType[sievewire.SyntaxError](err); ok {
		c.faults++
		return c.say("NO " + sievewire.Quote(string(fault)))
	}
	if err != nil {
		return err
	}
	if len(words) == 0 {
		return nil
	}
	switch name := strings.ToUpper(words[0]); {
	case name == "LOGOUT":
		c.say(`OK "Bye"`)
		return errQuit
	case name == "NOOP":
		if len(words) > 1 {
			return c.say("OK (TAG " + sievewire.String(words[1]) + `) "Done"`)
		}
		return c.say(`OK "Done"`)
	case name == "CAPABILITY":
		return c.say(p.capabilities(c)...)
	case name == "STARTTLS" && c.offersTLS():
		if err := c.startTLS(`OK "Begin TLS"`); err != nil {
			return err
		}
		return c.say(p.capabilities(c)...)
	case name == "AUTHENTICATE" && !c.mayLogin():
		c.faults++
		return c.say(`NO (ENCRYPT-NEEDED) "Begin TLS with STARTTLS first"`)
	case name == "AUTHENTICATE" && len(words) > 1:
		return p.authenticate(c, words[1], words[2:])
	}
	c.faults++
	return c.say(`NO "Unknown command before the login"`)
}

func (sieve) authenticate(c *client, mechanism string, initial []string) error {
	var first []byte
	if len(initial) > 0 {
		var err error
		first, err = decode(initial[0])
		if err != nil {
			c.faults++
			return c.say(`NO "Invalid base64"`)
		}
	}
	r, err := c.authenticate(mechanism, first, func(challenge string) (string, error) {
		if err := c.say(sievewire.Quote(challenge)); err != nil {
			return "", err
		}
		line, err := c.line()
		if err != nil {
			return "", err
		}
		words, err := c.readStrings(line, strict)
		if _, isSyntax := errors.AsType[sievewire.SyntaxError](err); isSyntax {
			return "", errCancelled
		}
		if err != nil || len(words) != 1 {
			return "", cmp.Or(err, errCancelled)
		}
		return words[0], nil
	})
	return c.answerLogin(r, err, sieveRefusals)
}

// readSieve reads one line of a server. It turns literals into quoted strings.
func readSieve(s *lineConn) (response, error) {
	line, err := s.line()
	if err != nil {
		return response{}, err
	}
	start, digits := sievewire.CutLiteralHeader(line)
	if digits != "" {
		words, err := s.readStrings(line[len(start):], lenient)
		if err != nil {
			return response{}, err
		}
		line = start + quoteAll(words)
	}
	status, rest, _ := strings.Cut(strings.ToUpper(line), " ")
	return response{
		lines:     []string{line},
		ok:        status == "OK",
		challenge: strings.HasPrefix(line, `"`),
		wrong:     status == "NO" && !strings.HasPrefix(rest, "(TRYLATER"),
	}, nil
}

// quoteAll joins words as quoted strings, except for the parenthesis that ends a response code.
func quoteAll(words []string) string {
	var b strings.Builder
	for i, word := range words {
		switch {
		case word == ")":
			b.WriteString(word)
		case i > 0:
			b.WriteString(" " + sievewire.Quote(word))
		default:
			b.WriteString(sievewire.Quote(word))
		}
	}
	return b.String()
}

// readCapabilities reads the capabilities of a server. Like challenges, they begin with a string.
func readCapabilities(s *lineConn) (lines []string, err error) {
	for len(lines) < maxResponse {
		r, err := readSieve(s)
		if err != nil || !r.challenge {
			return lines, expectGreeting(r, err)
		}
		lines = append(lines, r.lines[0])
	}
	return nil, tooLong
}

func (sieve) open(s *server) ([]string, error) {
	lines, err := readCapabilities(s.lineConn)
	s.isDovecot = strings.Contains(strings.Join(lines, " "), "Dovecot")
	if err != nil || !s.needsStartTLS() {
		return lines, err
	}
	if err := expect(s.do("STARTTLS", readSieve)); err != nil {
		return nil, err
	}
	if err := s.startTLS(); err != nil {
		return nil, err
	}
	return readCapabilities(s.lineConn)
}

func (sieve) login(_ context.Context, s *server, c *client) (response, error) {
	_, trusted := fields(s.features, `"XCLIENT"`) // Dovecot offers it to clients that it trusts
	if trusted && c.remote.IsValid() {
		if _, err := s.do("XCLIENT ADDR="+c.remote.WithZone("").String(), readSieve); err != nil {
			return response{}, err
		}
	}
	offered, _ := fields(s.features, `"SASL"`)
	mechanism, messages := s.saslFor(unquoted(offered))
	command := "AUTHENTICATE " + sievewire.Quote(mechanism)
	if len(messages) == 1 {
		s.sentCredentials = true
		return s.exchangeLines(withLiteral(command+" ", messages[0]), nil, `""`, readSieve)
	}
	var answers [][]string
	for _, m := range messages {
		answers = append(answers, withLiteral("", m))
	}
	return s.exchangeLines([]string{command}, answers, `""`, readSieve)
}

// withLiteral returns the lines of a command that ends with a literal (RFC 5804 §4).
func withLiteral(start, content string) []string {
	return []string{fmt.Sprintf("%s{%d+}", start, len(content)), content}
}
