package tracing

import (
	"regexp"
	"slices"
	"strings"
)

// mechanisms are the names of SASL mechanisms that are shown. Another word in this place may be a
// misplaced secret.
var mechanisms = strings.Fields(`ANONYMOUS CRAM-MD5 DIGEST-MD5 EXTERNAL GSSAPI LOGIN NTLM OAUTHBEARER PLAIN
	SCRAM-SHA-1 SCRAM-SHA-1-PLUS SCRAM-SHA-256 SCRAM-SHA-256-PLUS SCRAM-SHA-512 XOAUTH XOAUTH2`)

// mechanismOnly returns the part of the arguments of a SASL command that may be shown. Arguments
// and result begin with a space.
func mechanismOnly(arguments string) string {
	mechanism, _, hasResponse := strings.Cut(arguments[1:], " ")
	switch {
	case !slices.Contains(mechanisms, upper(strings.Trim(mechanism, `"`))):
		return " " + hidden
	case hasResponse:
		return " " + mechanism + " " + hidden
	}
	return " " + mechanism
}

// A verb describes the arguments of a command of POP3, ManageSieve or SMTP.
type verb struct {
	shown func() *regexp.Regexp // matches the arguments that may be shown, with their space; nil: none
	login bool                  // the arguments are credentials
	sasl  bool                  // they begin with a mechanism
}

// A dialog has the state that the grammars of POP3, ManageSieve and SMTP share. These protocols have
// no tags, and their commands are recognised by the first word.
type dialog struct {
	challenged bool // the next line from the client answers a SASL challenge
	// mayEcho is set once hidden text may have reached the user's server outside of a login. Servers
	// quote such text in errors, and with pipelining it is not known which error belongs to it.
	mayEcho bool
}

func (*dialog) beginCommand(int64) {}

// read returns the name of a known command, or "", and the part of its line that may be shown.
func (d *dialog) read(l line, verbs map[string]verb) (name, text string) {
	if d.challenged {
		d.challenged = false
		return "", hidden
	}
	written, _, _ := strings.Cut(l.text, " ")
	name, arguments := upper(written), l.text[len(written):]
	v, known := verbs[name]
	if !known {
		d.mayEcho = true
		return "", "[not a known command, hidden]"
	}
	if arguments == "" || v.shown != nil && v.shown().MatchString(arguments) {
		return name, l.text
	}
	d.mayEcho = d.mayEcho || l.loggedIn || !v.login
	if v.sasl {
		return name, written + mechanismOnly(arguments)
	}
	return name, written + " " + hidden
}

// refusal returns the part of an error response that may be shown. status is its beginning.
func (d *dialog) refusal(l line, status string) string {
	if d.mayEcho && l.loggedIn {
		return status + " " + hidden
	}
	return l.text
}
