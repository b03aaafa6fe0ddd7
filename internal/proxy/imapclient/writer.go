package imapclient

import (
	"io"
	"slices"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// flushSize is how many octets are collected before they are written.
const flushSize = 16 << 10

// A writer writes commands. Its first error ends the connection and prevents further writes.
//
// No text can become a second command, whatever the callers have checked. A command is composed whole by
// the methods in arguments.go, none of which can end a line, and is sent only if all its parts are valid.
// A server that refuses a line takes the next one for a command, even if that is the content of a literal.
// So a literal waits for the server's "+". The only exception is in Append.write. echo.go ensures that the
// "+" is really the server's.
type writer struct {
	c *Conn
	e imapwire.Encoder
	p *pending // the command being written

	// These fields describe the command while it is composed.
	start    int // its index in e.Buf
	literals []literal
	fault    string // why one of its parts is invalid, or empty

	// refused is set if the server has ended the command before it was complete. The rest must not
	// be sent.
	refused bool
	secret  bool // the operation sends credentials, to be cleared after writing
	err     error
}

// A literal is a string or a message that follows a line of its command (RFC 9051 §4.3).
type literal struct {
	body   io.Reader
	size   int64
	binary bool // literal8
	waits  bool // for the server's permission
	at     int  // the offset of its header in the text of the command

	isString bool   // it is no message
	text     string // the content of a string
}

// command writes one command. An invalid one ends at once, with an error of its own.
func (w *writer) command(p *pending) {
	if w.err != nil {
		return
	}
	w.c.traceCommand()
	w.compose(p)
	if w.fault != "" {
		w.reject()
		return
	}
	_, isFetch := p.cmd.(*Messages) // no server decodes its items, and only Messages can read its responses
	mayEcho := !isFetch && p.arguments.HaveLineBreak()
	if mayEcho || len(w.literals) > 0 {
		w.sendInParts(mayEcho)
	}
	if cmd, ok := p.cmd.(converser); ok {
		cmd.converse(w)
	}
	if mayEcho {
		w.awaitEndOfEcho()
	}
	if w.refused {
		w.checkForSkip()
	}
	if len(w.e.Buf) > flushSize {
		w.flush()
	}
}

// compose appends the text of a command to the buffer, without its literals. It sends nothing.
func (w *writer) compose(p *pending) {
	w.p = p
	w.refused = false
	w.fault = ""
	w.literals = nil
	w.start = len(w.e.Buf)
	w.e.UTF8 = w.c.utf8
	w.e.Buf = slices.Grow(w.e.Buf, commandSize)
	w.e.Raw(p.tag)
	w.e.SP()
	p.cmd.write(w)
	p.arguments = w.arguments()
	w.e.CRLF()
}

// reject removes the composed command from the buffer, and ends it.
func (w *writer) reject() {
	clear(w.e.Buf[w.start:])
	w.e.Buf = w.e.Buf[:w.start]
	w.p.done = true
	w.p.unsent = true
	w.p.cmd.reply().Err = unsentError(w.p.cmd, w.fault)
}

// sendInParts writes the composed command again, with the literals in their places. If it has a string as a
// literal, or if mayEcho is set, it first waits for the earlier commands.
func (w *writer) sendInParts(mayEcho bool) {
	text := slices.Clone(w.e.Buf[w.start:])
	defer clear(text) // it may have a password
	clear(w.e.Buf[w.start:])
	w.e.Buf = w.e.Buf[:w.start]

	_, isLogin := w.p.cmd.(*authenticate) // it has no session that a further command could misuse
	hasBarrier := !isLogin && slices.ContainsFunc(w.literals, func(l literal) bool { return l.isString })
	if hasBarrier || mayEcho {
		w.awaitEarlier()
		if w.dead() {
			return
		}
	}
	if hasBarrier {
		w.barrier()
	}
	if mayEcho {
		w.c.echo.state = echoPossible
	}

	written := 0
	for _, l := range w.literals {
		w.e.Buf = append(w.e.Buf, text[written:l.at]...)
		written = l.at
		w.e.LiteralHeader(l.size, l.binary)
		switch {
		case l.waits && hasBarrier:
			w.awaitAfterBarrier()
		case l.waits:
			w.await()
		default:
			w.e.Buf = append(w.e.Buf[:len(w.e.Buf)-len("}\r\n")], "+}\r\n"...)
		}
		w.copy(l.body, l.size)
		if w.dead() {
			return
		}
	}
	w.e.Buf = append(w.e.Buf, text[written:]...)
}

// flush writes the collected octets.
func (w *writer) flush() error {
	w.send(w.e.Buf)
	if w.secret {
		clear(w.e.Buf)
	}
	w.e.Buf = w.e.Buf[:0]
	return w.err
}

// send writes to the server, unless there was an error.
func (w *writer) send(b []byte) {
	if w.err == nil && len(b) > 0 {
		if err := w.c.write(b); err != nil {
			w.err = &NetworkError{Op: "write", Err: err}
			w.c.readAcknowledgements(w.err)
			w.err = w.c.end(w.err)
		}
	}
}

// release frees the buffer unless it is small enough to keep for the next command.
func (w *writer) release() {
	w.p = nil
	w.literals = nil
	w.secret = false
	if cap(w.e.Buf) > commandSize {
		w.e.Buf = nil
	}
}

func (w *writer) fail(err error) {
	if w.err == nil {
		w.err = w.c.end(err)
	}
}

// dead reports whether writing has ended, by an error or because the server refused the command.
func (w *writer) dead() bool { return w.err != nil || w.refused }

// await waits for the server's "+".
func (w *writer) await() {
	if w.dead() || w.flush() != nil {
		return
	}
	ok, err := w.c.await(w.p)
	if err != nil {
		w.err = err
	}
	w.refused = w.err == nil && !ok
	if w.refused {
		w.c.suspectSkip(w.p.cmd)
	}
}

// respond waits for the server's "+", and answers with a line of base64.
func (w *writer) respond(line string) {
	w.await()
	if !w.dead() {
		w.e.Raw(line)
		w.e.CRLF()
	}
}

// errShort reports a message that is shorter than announced.
var errShort = &NetworkError{Op: "write", Err: io.ErrUnexpectedEOF}

// copy writes exactly n octets from src. If src fails, the connection ends, because the server
// would wait for the rest.
func (w *writer) copy(src io.Reader, n int64) {
	if start := len(w.e.Buf); !w.dead() && n <= int64(flushSize-start) {
		// Send a small message together with its command.
		w.e.Buf = slices.Grow(w.e.Buf, int(n))[:start+int(n)]
		w.fill(w.e.Buf[start:], src)
		return
	}
	if w.flush() != nil || w.refused {
		return
	}
	buf := w.c.dialer.buffers.get()
	defer w.c.dialer.buffers.put(buf)
	for ; n > 0 && w.err == nil; n -= bufferSize {
		chunk := buf[:min(bufferSize, n)]
		w.fill(chunk, src)
		w.send(chunk)
	}
}

// fill reads the next part of a message into b.
func (w *writer) fill(b []byte, src io.Reader) {
	if _, err := io.ReadFull(src, b); err == io.EOF || err == io.ErrUnexpectedEOF {
		w.fail(errShort)
	} else if err != nil {
		w.fail(err)
	}
}
