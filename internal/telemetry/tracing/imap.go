package tracing

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// A secrecy is the class of an IMAP command. It decides about its arguments and its responses.
// From harmless on, each class hides more than the one before.
type secrecy uint8

const (
	missed      secrecy = iota // the command began before the trace
	harmless                   // all arguments are shown
	appending                  // harmless up to CATENATE, whose URLs may be authorized (RFC 4469)
	password                   // LOGIN
	sasl                       // AUTHENTICATE: challenges and their answers are secret too
	token                      // the arguments may have a token, and errors may repeat it
	unspecified                // only the name is shown, because the arguments could be anything
	unparsable                 // even the tag may be a part of a password
)

// hasSecrets reports whether the arguments of such a command are or may be secret.
func (s secrecy) hasSecrets() bool { return s >= password }

// imapCommands has the commands whose arguments are known. UID is left out of names.
var imapCommands = classify(map[secrecy]string{
	harmless: `CANCELUPDATE CAPABILITY CHECK CLOSE COMPRESS COPY CREATE DELETE DELETEACL ENABLE ESEARCH
		EXAMINE EXPUNGE FETCH GETACL GETMETADATA GETQUOTA GETQUOTAROOT ID IDLE LANGUAGE LIST LISTRIGHTS
		LOGOUT LSUB MOVE MYRIGHTS NAMESPACE NOOP NOTIFY RENAME RESETKEY SEARCH SELECT SETACL SETQUOTA
		SORT STARTTLS STATUS STORE SUBSCRIBE THREAD UNAUTHENTICATE UNSELECT UNSUBSCRIBE XLIST`,
	appending: "APPEND REPLACE",
	password:  "LOGIN",
	sasl:      "AUTHENTICATE",
	// Apps register for push notifications with SETMETADATA /private/devicetoken.
	token: "GENURLAUTH URLFETCH XAPPLEPUSHSERVICE SETMETADATA",
})

func classify(names map[secrecy]string) map[string]secrecy {
	classes := map[string]secrecy{}
	for class, list := range names {
		for name := range strings.FieldsSeq(list) {
			classes[name] = class
		}
	}
	return classes
}

// secretResponses are the untagged responses that may have a token.
var secretResponses = []string{"GENURLAUTH", "URLFETCH", "XAPPLEPUSHSERVICE", "METADATA"}

var (
	// imapCommand matches a tag, a name and the rest.
	imapCommand = lazy.Regexp(`(?s)^([!-~]+) ((?i:UID )?([A-Za-z][A-Za-z0-9._-]*))( .*)?$`)
	// idArguments are the only arguments that are shown before the login (RFC 2971 §4).
	idArguments = lazy.Regexp(`^(?i: NIL| \((("([^"\\]|\\.)*"|NIL) ?)*\))$`)
	// responseCode matches the name of a response code at the start of a text.
	responseCode = lazy.Regexp(`^\[[A-Za-z-]+[] ]`)
)

// imapGrammar is the grammar of IMAP (RFC 9051 §9).
type imapGrammar struct {
	toServer bool

	class        secrecy // of the last command
	atCommand    bool    // the parser expects a command
	hideResponse bool    // the response in progress is secret
	// earlierMayEcho is errorsMayEcho for the commands before the last one that may be in progress.
	earlierMayEcho bool

	// A client may send a secret although its command was refused. The parser takes it for commands.
	// unread counts the bytes of such a literal. refusedLogin is set after a second login.
	unread       int64
	refusedLogin bool
}

// maxUnread limits imapGrammar.unread, in bytes. It is longer than passwords. A client that follows
// the rules never sends a refused literal, and this much of its next commands is hidden instead.
const maxUnread = 256

func (g *imapGrammar) beginCommand(unread int64) {
	g.atCommand = true
	g.earlierMayEcho = false
	if !g.toServer { // Starling does not send refused literals
		g.unread = max(g.unread, min(unread, maxUnread))
	}
}

func (g *imapGrammar) command(l line) verdict {
	text := hidden
	switch {
	case l.continued:
		text = g.arguments(l, "", l.text)
	case g.atCommand, g.toServer && g.class != sasl: // Starling writes several commands at once
		text = g.firstLine(l)
	default:
		g.class = max(g.class, sasl) // an answer to a challenge, or a line that the parser skips
	}
	g.atCommand = false
	return withLiteral(l, text, !g.showsArguments())
}

func (g *imapGrammar) showsArguments() bool { return g.class == harmless || g.class == appending }

// firstLine classifies a command, and returns the part of its first line that may be shown.
func (g *imapGrammar) firstLine(l line) string {
	const notCommand = "[not a known command, hidden]"
	g.class = unparsable
	if g.unread > 0 {
		g.unread = max(0, g.unread-l.length-int64(len("\r\n")))
		return hidden
	}
	if strings.EqualFold(l.text, "DONE") {
		g.class = harmless
		return l.text
	}
	parts := imapCommand().FindStringSubmatch(l.text)
	if parts == nil {
		return notCommand
	}
	tag, written := parts[1], parts[2]
	name, arguments := upper(parts[3]), parts[4]
	if imapCommands[upper(tag)].hasSecrets() { // the tag is missing, so written is an argument
		return notCommand
	}
	start := tag + " " + written
	class, known := imapCommands[name]
	if !known {
		if !l.loggedIn || g.refusedLogin || g.toServer {
			return notCommand
		}
		class = unspecified
	}
	g.class = class
	g.refusedLogin = l.loggedIn && (class == password || class == sasl)
	switch {
	case arguments == "":
		return start
	case class == sasl:
		return start + mechanismOnly(arguments)
	case l.loggedIn:
	case name == "ID" && idArguments().MatchString(arguments):
	case g.showsArguments():
		g.class = unspecified // a login may follow without a line end
	}
	return g.arguments(l, start+" ", arguments[1:])
}

// arguments returns start, and the part of the following arguments that may be shown.
func (g *imapGrammar) arguments(l line, start, arguments string) string {
	if !g.showsArguments() {
		return start + hidden
	}
	if g.class == appending {
		var catenate bool
		arguments, catenate = hideAfter(arguments, "CATENATE")
		if catenate || l.truncated() {
			g.class = token
		}
	}
	// Some clients end lines with CR alone, so further commands may follow.
	arguments, more := hideAfter(arguments, "\r")
	if more {
		g.class = token
	}
	return start + arguments
}

func (g *imapGrammar) response(l line) verdict {
	if l.continued {
		if g.hideResponse {
			return withLiteral(l, hidden, true)
		}
		return dataResponse(l)
	}
	tag, rest, _ := strings.Cut(l.text, " ")
	written, text, _ := strings.Cut(rest, " ")
	name := upper(written)
	g.hideResponse = slices.Contains(secretResponses, name)
	switch {
	case tag == "+" && rest != "" && (g.class == sasl || g.class == missed):
		return verdict{text: "+ " + hidden}
	case tag == "+":
		return verdict{text: l.text}
	case name == "OK", name == "NO", name == "BAD", name == "BYE", name == "PREAUTH":
		return verdict{text: g.status(l, tag, written, text)} // its text has no literal
	case g.hideResponse:
		return withLiteral(l, tag+" "+written+" "+hidden, true)
	}
	return dataResponse(l)
}

// quotedString matches each quoted string of a response, also one that is cut off. The first group
// has the name of an item whose value is text of a message (RFC 9051 §7.5.2, RFC 8970).
var quotedString = lazy.Regexp(`(?i)((?:(?:BODY|BINARY)\[[^]]*\](?:<[0-9]+>)?|RFC822(?:\.[A-Z]+)?|PREVIEW|FUZZY) )?` +
	`"((?:[^"\\]|\\.)*)"?`)

// dataResponse returns the verdict for a response without secrets. Servers may send short parts of
// messages as quoted strings, which count as content like literals.
func dataResponse(l line) verdict {
	v := withLiteral(l, l.text, false)
	var brief strings.Builder
	copied := 0
	for _, match := range quotedString().FindAllStringSubmatchIndex(l.text, -1) {
		itemEnd, size := match[3], match[5]-match[4]
		if itemEnd >= 0 && size > 0 {
			brief.WriteString(l.text[copied:itemEnd] + sizeText(int64(size)))
			copied = match[1]
		}
	}
	if copied > 0 {
		v.brief = brief.String() + withLength(l)[copied:]
	}
	return v
}

// status returns the part of a status response that may be shown.
func (g *imapGrammar) status(l line, tag, status, text string) string {
	shown := l.text
	refused := upper(status) == "NO" || upper(status) == "BAD"
	// A server that cannot parse a login may quote it.
	mayBeLogin := g.class == password || g.class == sasl || g.class == missed
	quotesLogin := g.toServer && upper(status) == "BAD" && mayBeLogin
	if refused && g.errorsMayEcho(l.loggedIn) || quotesLogin {
		shown = tag + " " + status + " "
		code := responseCode().FindString(text)
		if code != "" {
			shown += code[:len(code)-1] + "] "
		}
		shown += hidden
	}
	mayBeUnparsable := g.class == unparsable || g.class == missed && upper(status) == "BAD"
	if mayBeUnparsable && tag != "*" && !g.toServer {
		shown = hidden + shown[len(tag):]
	}
	return shown
}

// errorsMayEcho reports whether a refusal of the last command may repeat hidden text. Starling's
// own refusals never do, and before the login no command is passed to a server.
func (g *imapGrammar) errorsMayEcho(loggedIn bool) bool {
	return loggedIn && (g.earlierMayEcho || g.refusedLogin && !g.toServer || g.class == missed || g.class == token || g.class == unparsable)
}
