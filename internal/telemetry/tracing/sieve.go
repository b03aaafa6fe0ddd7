package tracing

import (
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

const sieveString = `("([^"\\\r]|\\.)*"|\{[0-9]+\+?\})`

var (
	oneName  = lazy.Regexp(`^ ` + sieveString + `( [0-9]+)?$`)
	twoNames = lazy.Regexp(`^( ` + sieveString + `){1,2}$`)
	// A script is shown only as a literal, by its size.
	namedScript = lazy.Regexp(`^( ` + sieveString + `)?( \{[0-9]+\+?\})?$`)
	onlyLiteral = lazy.Regexp(`^( \{[0-9]+\+?\})?$`)
	// sieveCapability matches a line of the greeting, or of the answer to CAPABILITY.
	sieveCapability = lazy.Regexp(`^"(?i:IMPLEMENTATION|SASL|SIEVE|STARTTLS|MAXREDIRECTS|NOTIFY|LANGUAGE|` +
		`OWNER|VERSION|UNAUTHENTICATE|XCLIENT|EXTLISTS)"`)
)

var sieveVerbs = map[string]verb{
	"CAPABILITY": {}, "LISTSCRIPTS": {}, "LOGOUT": {}, "STARTTLS": {}, "UNAUTHENTICATE": {},
	"DELETESCRIPT": {shown: oneName}, "GETSCRIPT": {shown: oneName}, "HAVESPACE": {shown: oneName},
	"NOOP": {shown: oneName}, "SETACTIVE": {shown: oneName}, "RENAMESCRIPT": {shown: twoNames},
	"PUTSCRIPT": {shown: namedScript}, "CHECKSCRIPT": {shown: onlyLiteral},
	"AUTHENTICATE": {login: true, sasl: true},
	"XCLIENT":      {shown: clientAttributes, login: true},
}

// sieveGrammar is the grammar of ManageSieve (RFC 5804 §4).
type sieveGrammar struct {
	dialog
	authenticating            bool // from AUTHENTICATE to the next OK, NO or BYE
	hideCommand, hideResponse bool // the literals of the line in progress are secret
}

func (g *sieveGrammar) command(l line) verdict {
	if l.continued {
		g.hideCommand = g.hideCommand || !onlyLiteral().MatchString(l.text)
		return continuation(l, g.hideCommand)
	}
	name, text := g.read(l, sieveVerbs)
	if name == "AUTHENTICATE" {
		g.authenticating = true
	}
	g.hideCommand = text != l.text || !l.loggedIn
	return withLiteral(l, text, g.hideCommand)
}

func (g *sieveGrammar) response(l line) verdict {
	if l.continued {
		return continuation(l, g.hideResponse)
	}
	text := l.text
	isStatus := true
	status, _, _ := strings.Cut(l.text, " ")
	switch upper(status) {
	case "OK":
		g.authenticating = false
		text, _ = hideAfter(text, "(SASL") // the server's last message of the exchange
	case "NO", "BYE":
		g.authenticating = false
		text = g.refusal(l, status)
	default:
		isStatus = false
		if (g.authenticating || !l.loggedIn) && !sieveCapability().MatchString(l.text) {
			g.challenged = g.authenticating
			text = hidden
		}
	}
	g.hideResponse = text != l.text
	v := withLiteral(l, text, g.hideResponse)
	v.public = isStatus // servers send the errors of a script as a literal
	return v
}

// continuation returns the verdict for the rest of a line after a literal.
func continuation(l line, secret bool) verdict {
	if secret {
		return withLiteral(l, hidden, true)
	}
	return withLiteral(l, l.text, false)
}
