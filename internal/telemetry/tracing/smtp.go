package tracing

import (
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

var (
	hostName = lazy.Regexp(`^ [!-~]+( via=[!-~]+)?$`)
	envelope = lazy.Regexp(`^ (?i:FROM|TO):[^\r]*$`)
	chunk    = lazy.Regexp(`^ ([0-9]{1,18})(?i: LAST)?$`)
	// clientAttributes are the attributes of XCLIENT that describe a client.
	clientAttributes = lazy.Regexp(`^( (?i:ADDR|PORT|NAME|HELO|LOGIN|PROTO)=[!-~]*)+$`)
	// replyCode matches a reply's code, and its enhanced status code (RFC 3463).
	replyCode = lazy.Regexp(`^[0-9]{3}([ -][245]\.[0-9]+\.[0-9]+)?`)
)

var smtpVerbs = map[string]verb{
	"DATA": {}, "ETRN": {}, "EXPN": {}, "HELP": {}, "NOOP": {}, "QUIT": {}, "RSET": {}, "STARTTLS": {}, "VRFY": {},
	"EHLO": {shown: hostName}, "HELO": {shown: hostName}, "LHLO": {shown: hostName},
	"MAIL": {shown: envelope}, "RCPT": {shown: envelope}, "BDAT": {shown: chunk},
	"BURL":    {}, // its URL has a token (RFC 4468)
	"AUTH":    {login: true, sasl: true},
	"XCLIENT": {shown: clientAttributes, login: true},
}

// smtpGrammar is the grammar of submission and LMTP (RFC 5321, RFC 4954, RFC 3030).
type smtpGrammar struct {
	dialog
	commands   *stream // a reply decides whether a message follows
	needsLogin bool
	last       string // name of the last command
}

func (g *smtpGrammar) command(l line) verdict {
	answersChallenge := g.challenged
	name, text := g.read(l, smtpVerbs)
	if !answersChallenge {
		g.last = name
	}
	v := verdict{text: text}
	if name != "BDAT" {
		return v
	}
	size := chunk().FindStringSubmatch(l.text[len(name):])
	if size != nil {
		v.next, v.secret = inChunk, g.needsLogin && !l.loggedIn
		v.size, _ = strconv.ParseInt(size[1], 10, 64) // 18 digits fit
	}
	return v
}

func (g *smtpGrammar) response(l line) verdict {
	code := replyCode().FindString(l.text)
	switch {
	case code == "":
		return verdict{text: hidden}
	case strings.HasPrefix(code, "334"):
		g.challenged = true
		return verdict{text: "334 " + hidden}
	case strings.HasPrefix(code, "354"):
		g.beginMessage()
	case strings.HasPrefix(code, "500") && g.last == "AUTH": // a server without AUTH may quote it
		return verdict{text: code + " " + hidden}
	case code[0] >= '4', g.last == "BURL":
		return verdict{text: g.refusal(l, code)}
	}
	return verdict{text: l.text}
}

// beginMessage expects a message. If the client has not waited for the reply to DATA, it is unknown
// how much of the message has passed.
func (g *smtpGrammar) beginMessage() {
	if g.last == "DATA" && g.commands.state == inLine && g.commands.length == 0 {
		g.commands.beginData(verdict{next: inMessage})
	} else {
		g.commands.interrupt()
	}
	g.last = ""
}
