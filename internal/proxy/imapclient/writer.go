package imapclient

import (
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

const (
	// flushSize is how many octets are collected before they are written.
	flushSize = 16 << 10
	// maxQuoted is the longest string sent in quotes, in octets.
	maxQuoted = 1000
	// literalMinus is the longest literal allowed by LITERAL- (RFC 7888 §5), in octets.
	literalMinus = 4096
)

// A writer writes commands. Its first error ends the connection and prevents further writes.
type writer struct {
	c *Conn
	e imapwire.Encoder
	p *pending // the command being written
	// refused is set if the server has ended the command before it was complete. The rest must not
	// be sent.
	refused bool
	secret  bool // the buffer holds credentials, to be cleared after writing
	err     error
}

// command writes one command.
func (w *writer) command(p *pending) {
	if w.err != nil {
		return
	}
	w.c.traceCommand()
	w.p, w.refused, w.e.UTF8 = p, false, w.c.utf8
	w.e.Buf = slices.Grow(w.e.Buf, commandSize)
	w.raw(p.tag)
	w.raw(" ")
	p.cmd.write(w)
	w.raw("\r\n")
	if len(w.e.Buf) > flushSize {
		w.flush()
	}
}

// flush writes the collected octets.
func (w *writer) flush() error {
	w.send(w.e.Buf)
	if w.secret {
		clear(w.e.Buf)
		w.secret = false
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

// raw writes s unchanged.
func (w *writer) raw(s string) {
	if !w.dead() {
		w.e.Raw(s)
	}
}

func (w *writer) number(n uint64) {
	if !w.dead() {
		w.e.Number(n)
	}
}

// uids writes a set, which must not be empty.
func (w *writer) uids(set imap.UIDSet) {
	if !w.dead() {
		w.e.UIDSet(set)
	}
}

// date writes a date and time.
func (w *writer) date(t time.Time) {
	if !w.dead() {
		w.e.DateTime(t)
	}
}

// string writes s as a quoted string or a literal.
func (w *writer) string(s string) {
	quotable := len(s) <= maxQuoted && strings.IndexFunc(s, func(r rune) bool {
		return r == 0 || r == '\r' || r == '\n' || r >= utf8.RuneSelf
	}) < 0
	if quotable || w.e.UTF8 && len(s) <= maxQuoted && utf8.ValidString(s) && !strings.ContainsAny(s, "\r\n\x00") {
		if !w.dead() {
			w.e.String(s)
		}
		return
	}
	w.literal(int64(len(s)), false)
	w.raw(s)
}

// mailbox writes a mailbox name, given in UTF-8.
func (w *writer) mailbox(name string) {
	sent := w.serverName(name)
	w.noteMailbox(name, sent)
	w.string(sent)
}

// noteMailbox records a name for pending.mailboxes.
func (w *writer) noteMailbox(name, sent string) {
	w.p.mailboxes = append(w.p.mailboxes, name)
	if sent != name {
		w.p.mailboxes = append(w.p.mailboxes, sent)
	}
}

// flags writes a list of flags. They must be atoms, with or without a backslash.
func (w *writer) flags(flags []imap.Flag) {
	if !w.dead() {
		w.e.Flags(flags)
	}
}

// WaitsForLiteral reports whether a literal of this size is sent only after the server's permission. Cyrus
// 3.6 allows non-synchronizing literals, but if it cannot store a message (full disk), it executes the lines
// of the message as commands.
func (c *Conn) WaitsForLiteral(size int64) bool {
	allowed := c.caps.Has(imap.CapLiteralPlus) || size <= literalMinus && c.caps.Has(imap.CapLiteralMinus)
	return !allowed || c.IsCyrus()
}

// literal writes the header of a literal of n octets, and waits for the server's permission if necessary.
func (w *writer) literal(n int64, binary bool) {
	if w.dead() {
		return
	}
	w.e.LiteralHeader(n, binary)
	if w.c.WaitsForLiteral(n) {
		w.await()
	} else {
		w.e.Buf = append(w.e.Buf[:len(w.e.Buf)-len("}\r\n")], "+}\r\n"...)
	}
}

// await waits for the server's "+".
func (w *writer) await() {
	if w.flush() != nil {
		return
	}
	ok, err := w.c.await(w.p)
	if err != nil {
		w.err = err
	}
	w.refused = w.err == nil && !ok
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
