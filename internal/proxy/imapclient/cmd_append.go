package imapclient

import (
	"io"
	"time"

	"github.com/emersion/go-imap/v2"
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
}

func (*Append) name() string { return "APPEND" }

func (a *Append) write(w *writer) {
	w.raw("APPEND ")
	a.arguments(w)
}

func (a *Append) arguments(w *writer) {
	w.mailbox(a.Mailbox)
	for _, m := range a.Messages {
		w.raw(" ")
		if len(m.Flags) > 0 {
			w.flags(m.Flags)
			w.raw(" ")
		}
		if !m.Received.IsZero() {
			w.date(m.Received)
			w.raw(" ")
		}
		w.literal(m.Size, m.Binary)
		w.copy(m.Body, m.Size)
	}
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
	p.arguments(w)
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
