package imapclient

import (
	"bytes"
	"fmt"
	"io"
	"regexp"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
)

// Raw is a command that this package does not understand. Its arguments and answers are passed on.
type Raw struct {
	Reply
	Command   string // one word, or two if the first is UID
	Arguments []imapwire.Value
	// To receives the untagged responses as the server sends them, except that mailbox names are
	// changed by Local. It gets no responses about the messages of the selected mailbox: they go to
	// Conn.Updates.
	To io.Writer
	// Local translates a mailbox name in a response, in UTF-8. UTF8 says that names in To are in
	// UTF-8, not in modified UTF-7.
	Local func(string) string
	UTF8  bool

	// CodeArgument is the argument of the response code in the tagged response.
	CodeArgument string
	// Answered is set as soon as To has got anything. Open is set if the connection has ended in the
	// middle of a response, so that To has only a part of it.
	Answered, Open bool
	// Lost is To's first error. Further responses are read, but not written.
	Lost error

	lastCode imap.ResponseCode
}

func (x *Raw) name() string { return x.Command }

func (x *Raw) write(w *writer) {
	w.raw(x.Command)
	if len(x.Arguments) > 0 {
		w.raw(" ")
	}
	w.values(x.Arguments)
}

// values writes arguments that this package does not understand.
func (w *writer) values(list []imapwire.Value) {
	for _, v := range list {
		switch v.Form {
		case imapwire.Word:
			w.atom(v.Text)
		case imapwire.Punctuation:
			w.raw(v.Text)
		case imapwire.Quoted:
			w.string(v.Text)
		case imapwire.Name:
			w.mailbox(v.Text)
		default:
			w.literal(v.Text, v.Form == imapwire.Literal8)
		}
	}
}

// code records the argument of a response code. The last one is that of the tagged response.
func (x *Raw) code(_ *Conn, code imap.ResponseCode, arg *reader) bool {
	x.lastCode, x.CodeArgument = code, string(arg.buf[arg.pos:arg.end])
	return false
}

func (x *Raw) ended(*Conn) {
	code := x.Code
	if x.Err != nil {
		code = CodeOf(x.Err)
	}
	if code != x.lastCode {
		x.CodeArgument = "" // of an untagged response
	}
}

// data passes an untagged response on.
func (x *Raw) data(c *Conn, kind string, r *reader) bool {
	if kind == "FLAGS" { // of the selected mailbox
		return false
	}
	e := imapwire.Encoder{UTF8: x.UTF8}
	e.Raw("* " + kind)
	switch kind {
	case "ACL", "ANNOTATION", "LISTRIGHTS", "METADATA", "MYRIGHTS", "QUOTAROOT":
		x.mailbox(c, &e, r)
	case "STATUS":
		x = x.status(c, &e, r)
	case "LIST", "LSUB", "XLIST":
		x.listed(c, &e, r)
	}
	if r.err != nil {
		return true // nothing was written, so the response can be skipped
	}
	x.Answered = true
	x.send(e.Buf)
	x.rest(c, r)
	x.Open = r.err != nil
	r.lost = r.lost || x.Open
	return true
}

// listed copies a LIST response up to the name, and translates the hierarchy delimiter like a name.
func (x *Raw) listed(c *Conn, e *imapwire.Encoder, r *reader) {
	r.spaces()
	e.SP()
	start := len(e.Buf)
	var fits bool
	e.Buf, fits = r.raw(e.Buf)
	if !fits {
		e.Buf = append(e.Buf[:start], "()"...)
	}
	r.spaces()
	if delimiter := r.delimiter(); delimiter != "" {
		e.SP()
		e.String(x.Local(delimiter))
	} else {
		e.Raw(" NIL")
	}
	x.mailbox(c, e, r)
}

// mailbox copies a mailbox name.
func (x *Raw) mailbox(c *Conn, e *imapwire.Encoder, r *reader) {
	r.spaces()
	e.SP()
	x.localName(c, e, r.astring())
}

// validityItem matches UIDVALIDITY in a STATUS response.
var validityItem = regexp.MustCompile(`(?i)UIDVALIDITY +-?[0-9]+`)

// status copies a STATUS response without its line end. UIDVALIDITY gets the value that Select has.
// It returns the command that has asked for the response, which may be a later one than x.
func (x *Raw) status(c *Conn, e *imapwire.Encoder, r *reader) *Raw {
	name, items := r.nameAndRest(statusItemsAt)
	e.SP()
	x.localName(c, e, name)
	e.SP()
	e.Buf = append(e.Buf, validityItem.ReplaceAllFunc(items, func(item []byte) []byte {
		return fmt.Append(nil, "UIDVALIDITY ", lastingValidity(r.text(bytes.Fields(item)[1]).uidValidity()))
	})...)

	decoded, _ := decodeName(name, c.utf8)
	for _, p := range c.pending {
		asker, ok := p.cmd.(*Raw)
		if ok && !p.done && p.mailbox != "" && SameName(p.mailbox, decoded) {
			return asker
		}
	}
	return x
}

func (x *Raw) localName(c *Conn, e *imapwire.Encoder, raw []byte) {
	if name, ok := decodeName(raw, c.utf8); ok {
		e.Mailbox(x.Local(name))
	} else {
		e.String(string(raw))
	}
}

// send writes to To.
func (x *Raw) send(b []byte) {
	if x.Lost == nil {
		_, x.Lost = x.To.Write(b)
	}
}

// rest copies the rest of a response with its literals, up to the last line end.
func (x *Raw) rest(c *Conn, r *reader) {
	for r.err == nil {
		var tail [maxHeader]byte
		n := 0
		for r.err == nil && r.peek() != '\n' {
			chunk := r.unread()
			k := 0
			for k < len(chunk) && chunk[k] != '\n' {
				tail[n%maxHeader] = chunk[k]
				n++
				k++
			}
			x.send(chunk[:k])
			r.pos += k
		}
		size, literal := trailingLiteral(tail[:], n)
		if !literal {
			if n > 0 && tail[(n-1)%maxHeader] == '\r' {
				x.send([]byte("\n"))
			} else {
				x.send([]byte("\r\n"))
			}
			return // the caller reads the line end
		}
		r.next()
		x.send([]byte("\n"))
		r.allow(size)
		r.literal = &Literal{size: size, left: size, r: r, c: c}
		if x.Lost == nil {
			_, x.Lost = r.literal.WriteTo(x.To)
		}
		if r.err == nil {
			r.closeLiteral()
		}
	}
}
