package imapclient

import (
	"io"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/mailbox"
)

// Append is APPEND (RFC 9051 §6.3.12). Several messages need MULTIAPPEND (RFC 3502).
//
// Each message is read from its Body while it is sent. If reading fails, the connection ends with
// the reader's error, because the server would wait for the rest.
type Append struct {
	Reply
	Mailbox  string
	Messages []Message // at least one

	// UIDValidity and UIDs are from APPENDUID (RFC 4315 §3), if the server sent it.
	UIDValidity uint32
	UIDs        imap.UIDSet // in the order of Messages
}

// A Message is a message to append.
type Message struct {
	Flags    []imap.Flag
	Received time.Time // zero: the server's time
	Size     int64     // octets, exactly as many as Body has
	Body     io.Reader
	Binary   bool // the message is sent as literal8, for which the server must have BINARY (RFC 3516 §4.4)
	// NonSync says that the client has sent the whole message without waiting for permission.
	NonSync bool
}

func (*Append) name() string { return "APPEND" }

func (a *Append) write(w *writer) {
	w.raw("APPEND ")
	w.mailbox(a.Mailbox)
	for _, m := range a.Messages {
		m.writeOptions(w)
		waits := w.c.WaitsForLiteral(m) || w.lineLength() > maxPlainLine
		w.stream(literal{body: m.Body, size: m.Size, binary: m.Binary, waits: waits})
	}
}

// writeOptions writes what precedes the literal of m.
func (m Message) writeOptions(w *writer) {
	w.raw(" ")
	if len(m.Flags) > 0 {
		w.atoms(m.Flags)
		w.raw(" ")
	}
	if !m.Received.IsZero() {
		w.date(m.Received)
		w.raw(" ")
	}
}

const (
	// literalMinus is the longest literal allowed by LITERAL- (RFC 7888 §5), in octets.
	literalMinus = 4096
	// maxPlainLine is the longest line that no server is expected to refuse for its length, in octets.
	// RFC 7162 §4 asks servers to accept 8,192, but operators can lower Dovecot's limit.
	maxPlainLine = 1000
)

// WaitsForLiteral reports whether APPEND sends m only after the server's permission, even in a short line.
//
// A server that refuses a command before its literal may run the lines of the message as commands. So
// APPEND waits whenever the server could have a reason for that.
func (c *Conn) WaitsForLiteral(m Message) bool {
	allowed := c.caps.Has(imap.CapLiteralPlus) || m.Size <= literalMinus && c.caps.Has(imap.CapLiteralMinus)
	switch {
	case !allowed:
		return true
	case c.IsCyrus() || c.caps.Has("NO_ATOMIC_RENAME"): // the capability shows a Cyrus that hides its name
		return true // Cyrus 3.6 runs a message that it cannot store
	case slices.ContainsFunc(m.Flags, isOddFlag), m.Binary && !c.caps.Has(imap.CapBinary):
		return true
	case c.IsDovecot(): // it skips the message of each well-formed APPEND that it refuses
		return false
	}
	return !m.NonSync // a client that waits must be as safe as on a direct connection
}

// isOddFlag reports whether f is neither a system flag that messages can keep, nor an atom (RFC 9051 §9).
func isOddFlag(f imap.Flag) bool {
	if mailbox.SystemFlag(f) != 0 {
		return false
	}
	return strings.ContainsFunc(string(f), func(r rune) bool { return r > '~' || strings.ContainsRune(`%*\]`, r) })
}

// Replace is UID REPLACE (RFC 8508): it appends the only message in Messages, and removes the
// message Old from the selected mailbox.
type Replace struct {
	Append
	Old imap.UID
}

func (*Replace) name() string { return "UID REPLACE" }

func (p *Replace) write(w *writer) {
	w.raw("UID REPLACE ")
	w.number(uint64(p.Old))
	w.raw(" ")
	w.mailbox(p.Mailbox)
	m := p.Messages[0]
	m.writeOptions(w)
	// A server may refuse the command early, because of Old or of the selected mailbox.
	w.stream(literal{body: m.Body, size: m.Size, binary: m.Binary, waits: true})
}

func (a *Append) code(_ *Conn, code imap.ResponseCode, arg *reader) bool {
	if code != "APPENDUID" {
		return false
	}
	uidValidity := lastingValidity(arg.uidValidity())
	arg.spaces()
	if uids, _ := arg.ranges(); arg.err == nil {
		a.UIDValidity, a.UIDs = uidValidity, uids
	}
	return true
}
