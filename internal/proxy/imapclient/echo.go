package imapclient

import (
	"crypto/rand"
	"errors"
	"fmt"
)

// Servers repeat arguments in their responses, some even decoded and with line breaks. The further lines of
// such an echo look like responses. This file keeps them from counting, by a barrier: a command without
// arguments, whose tag nobody can foresee. Its reply is no echo, so the next line begins a real response.
//
// A string follows its "+" only if that is the very next line after a barrier, or after the previous "+" of
// its command. So the "+" is the server's own. It is meant for this string only if the server sees no literal
// earlier in the line, which arguments.go ensures for the known servers.
//
// A command whose arguments have a line break runs alone. From the first response that may repeat them until
// the reply to a barrier, a line affects only this command. An unexpected one closes the connection.

// An echoGuard knows whether the next line may be part of an echo.
type echoGuard struct {
	state    echoState
	dataKind string // of the response that has begun echoInData
	barrier  string // the tag of the barrier in progress, or empty
}

type echoState uint8

const (
	echoImpossible echoState = iota
	echoPossible             // a command with a line break is in progress
	echoInData               // a response with names or strings has arrived for it
	echoInText               // a status response has arrived for it
)

var (
	errUnconfirmed = &ProtocolError{Msg: "a continuation request may be part of another response"}
	// errEcho is the fault of an argument, not of the server.
	errEcho = &NetworkError{Op: "close", Err: fmt.Errorf("%w, because the server has repeated a line break", ErrClosed)}
)

// hasBegun reports whether the previous line may have been the beginning of an echo.
func (g *echoGuard) hasBegun() bool { return g.state == echoInData || g.state == echoInText }

// noteText is called for a status response.
func (g *echoGuard) noteText() {
	if g.state != echoImpossible {
		g.state = echoInText
	}
}

// noteData is called for a response with data. Searches return only numbers, and the LIST of a Select comes
// before responses that must count.
func (g *echoGuard) noteData(current Command, kind string) {
	_, selecting := current.(*Select)
	if g.state == echoPossible && !selecting && kind != "SEARCH" && kind != "SORT" {
		g.state = echoInData
		g.dataKind = kind
	}
}

// continuesData reports whether a response may be further data for the command. STATUS follows LIST (RFC 5819).
// A Raw may have data of several kinds, such as QUOTAROOT and QUOTA, and all reach only its own client.
func (g *echoGuard) continuesData(current Command, kind string) bool {
	if g.state != echoInData {
		return false
	}
	if _, isRaw := current.(*Raw); isRaw {
		return !concernsConnection(kind)
	}
	return kind == g.dataKind || kind == "STATUS"
}

// concernsConnection reports whether the first word of an untagged response is one that Conn.untagged handles itself.
func concernsConnection(kind string) bool {
	switch kind {
	case "", "OK", "NO", "BAD", "BYE", "PREAUTH", "CAPABILITY", "ENABLED", "FLAGS", "VANISHED", "ESEARCH":
		return true
	}
	return isDigit(kind[0])
}

// refutesOK reports whether a tagged OK may be part of a refusal. That of a Raw reaches only its own client.
func (g *echoGuard) refutesOK(cmd Command) bool {
	_, isRaw := cmd.(*Raw)
	return g.state == echoInText && !isRaw
}

// endsBarrier reports whether a tag is that of the barrier, which has then ended.
func (g *echoGuard) endsBarrier(tag string) bool {
	if tag == "" || tag != g.barrier {
		return false
	}
	g.barrier = ""
	return true
}

// stepInEcho is step for a line that may be part of an echo.
func (c *Conn) stepInEcho() arrival {
	r := &c.r
	if !r.accept('*') {
		return c.tagged()
	}
	r.spaces()
	kind := r.keyword()
	switch {
	case kind == "CAPABILITY", kind == "NO", kind == "BAD":
		r.plainText()
	case c.echo.continuesData(c.current(), kind) && c.current().data(c, kind, r):
		r.line()
	default:
		r.fail(errEcho)
	}
	return untagged
}

// checkEcho ends step during a command with a line break. Invalid syntax is not forgiven, and is not the
// server's fault.
func (c *Conn) checkEcho(a arrival) (arrival, error) {
	if _, isInvalid := errors.AsType[*ProtocolError](c.r.err); isInvalid {
		c.r.err = errEcho
	}
	if c.r.err != nil {
		return a, c.broken(c.r.err)
	}
	return a, nil
}

// awaitEarlier sends the commands before w.p, and reads their replies.
func (w *writer) awaitEarlier() {
	_ = w.flush()
	for w.err == nil && w.c.current() != w.p.cmd && !w.p.done {
		w.readResponse()
	}
	w.checkForSkip()
	w.refused = w.p.done
}

// readResponse reads one response, which must be no continuation request and no message.
func (w *writer) readResponse() {
	a, err := w.c.step()
	if err != nil {
		w.err = err
	} else if a != untagged && a != tagged {
		w.fail(&ProtocolError{Msg: "unexpected response"})
	}
}

// barrier appends a barrier to the buffer. Dovecot can delay the reply to a NOOP, but not to CAPABILITY.
func (w *writer) barrier() {
	if w.c.skips.isPossible {
		w.probe()
	}
	w.c.echo.barrier = rand.Text()
	w.e.Raw(w.c.echo.barrier + " CAPABILITY\r\n")
}

// awaitBarrier sends the buffer, and reads up to the reply to its barrier, if it has one.
func (w *writer) awaitBarrier() {
	_ = w.flush()
	for w.err == nil && w.c.echo.barrier != "" {
		w.readResponse()
	}
}

// awaitAfterBarrier is await for a "+" that must be the next line.
func (w *writer) awaitAfterBarrier() {
	w.awaitBarrier()
	isNext := w.err == nil && w.c.r.peek() == '+'
	w.await()
	if !isNext && !w.dead() {
		w.fail(errUnconfirmed)
	}
}

// awaitEndOfEcho reads the reply to a command with a line break, and then up to the reply to a barrier.
func (w *writer) awaitEndOfEcho() {
	p := w.p
	_ = w.flush()
	for w.err == nil && !p.done {
		w.readResponse()
	}
	if w.err == nil {
		w.barrier()
		w.awaitBarrier()
	}
	if w.err == errEcho && p.more && p.retriedOn != nil { // there is no second attempt
		p.more = false
		p.cmd.reply().Err = p.retriedOn
	}
	w.c.echo.state = echoImpossible
}
