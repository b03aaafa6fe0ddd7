package tracing

import (
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

var (
	numbers = lazy.Regexp(`^( [0-9]+){1,2}$`)
	// listedMessage matches a line of the answers to LIST and UIDL.
	listedMessage = lazy.Regexp(`^[0-9]+ [!-~]+$`)
)

var pop3Verbs = map[string]verb{
	"CAPA": {}, "LANG": {}, "NOOP": {}, "QUIT": {}, "RSET": {}, "STAT": {}, "STLS": {}, "UTF8": {},
	"DELE": {shown: numbers}, "LIST": {shown: numbers}, "RETR": {shown: numbers},
	"TOP": {shown: numbers}, "UIDL": {shown: numbers},
	"USER": {login: true}, "PASS": {login: true}, "APOP": {login: true},
	"AUTH":    {login: true, sasl: true},
	"XCLIENT": {shown: clientAttributes, login: true},
}

// pop3Grammar is the grammar of POP3 (RFC 1939, RFC 5034). It recognises a response of several lines
// by its second line, so it need not pair responses with pipelined commands.
type pop3Grammar struct {
	dialog
	wantsCapabilities bool // the client has sent CAPA, or AUTH for a list of mechanisms
	inList            bool
}

func (g *pop3Grammar) command(l line) verdict {
	name, text := g.read(l, pop3Verbs)
	if name == "CAPA" || upper(l.text) == "AUTH" {
		g.wantsCapabilities = true
	}
	return verdict{text: text}
}

func (g *pop3Grammar) response(l line) verdict {
	status, _, _ := strings.Cut(l.text, " ")
	switch {
	case l.text == ".":
		g.inList, g.wantsCapabilities = false, false
	case g.inList, status == "+OK":
	case status == "-ERR":
		return verdict{text: g.refusal(l, status)}
	case status == "+":
		g.challenged = true
		return verdict{text: "+ " + hidden}
	case listedMessage().MatchString(l.text), g.wantsCapabilities && !strings.Contains(l.text, ":"):
		g.inList = true // a message would begin with a header field
	default:
		return verdict{isData: true, next: inMessage, secret: !l.loggedIn}
	}
	return verdict{text: l.text}
}
