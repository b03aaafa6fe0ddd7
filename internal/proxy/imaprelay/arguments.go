package imaprelay

import (
	"bytes"

	"github.com/starling-mail/starling/internal/proxy/refusal"
)

// maxArguments limits the text that is kept of a command, in bytes.
const maxArguments = maxLine

// arguments collects the parts of a command that the backend may repeat in its responses.
type arguments struct {
	text      refusal.Arguments
	truncated bool
	hasEscape bool // a byte may be or begin a line break, also in the truncated part
	inMessage bool // the next literal is a message
}

// add takes the next piece of a command, whose effect has read it already.
func (a *arguments) add(p piece, e *effect) {
	if p.isLiteral && a.inMessage {
		return
	}
	text := p.text()
	a.hasEscape = a.hasEscape || bytes.ContainsAny(text, refusal.LineBreakBytes)
	if len(a.text)+len(text) > maxArguments {
		a.truncated = true
	} else {
		a.text += refusal.Arguments(text)
	}
	if p.endsLine {
		a.inMessage = e.uploads() && e.mailbox != "" && !announcesURL(text)
	}
}

// announcesURL reports whether the literal after a line is a URL of CATENATE (RFC 4469 §5).
func announcesURL(line []byte) bool {
	before, _, _ := bytes.CutLast(line, []byte(" "))
	start := bytes.LastIndexAny(before, " (") + 1
	return is(before[start:], "URL")
}

// mayEchoLines reports whether a response that repeats the arguments may look like several.
func (a *arguments) mayEchoLines() bool {
	return a.hasEscape && (a.truncated || a.text.HaveLineBreak())
}

// forRefusal returns the arguments, with the name of the selected mailbox.
func (a *arguments) forRefusal(refusalText, selected string) refusal.Arguments {
	if a.truncated {
		return refusal.Arguments(refusalText) // the client may have sent any of its words
	}
	return a.text + refusal.Arguments(" "+selected)
}
