package imapwire

import (
	"time"

	"github.com/emersion/go-imap/v2"
)

// An Append has the arguments of APPEND (RFC 9051 §6.3.12), up to the octets of a message. With
// several messages (RFC 3502), it has the arguments of one at a time.
type Append struct {
	Mailbox string
	Flags   []imap.Flag
	Date    time.Time // zero if not given
	Message *Literal  // nil if Catenate is set
	UTF8    bool      // the message was given as UTF8 (~{n} ...) (RFC 6855 §4)
	// Catenate means that the message consists of parts (RFC 4469 §3). AppendPart reads them.
	Catenate bool
}

// Append reads the arguments of APPEND up to the message. To accept the message, call
// Message.Accept, read the message to its end and call AppendEnd or AppendNext. If Catenate is set,
// read all parts by AppendPart instead. To refuse the message, call Discard.
func (d *Decoder) Append() (Append, error) {
	a := Append{Mailbox: d.spMailbox()}
	d.sp()
	d.appendMessage(&a)
	return a, d.err
}

// appendMessage reads the arguments for one message, up to its octets.
func (d *Decoder) appendMessage(a *Append) {
	if d.peek() == '(' {
		a.Flags = d.flagList()
		d.sp()
	}
	if d.peek() == '"' {
		a.Date = d.dateTime()
		d.sp()
	}
	if c := d.peek(); c != '{' && c != '~' {
		a.UTF8, a.Catenate = d.word("UTF8"), d.word("CATENATE")
		if !a.UTF8 && !a.Catenate || !d.more() || !d.accept('(') || a.UTF8 && d.peek() != '~' {
			d.syntax("expected the literal of a message")
		}
	}
	if !a.Catenate {
		a.Message = d.literal()
	} else if !d.more() {
		d.syntax("the message has no parts")
	}
}

// AppendEnd reads the rest of the command after the message, up to and including CRLF.
func (d *Decoder) AppendEnd(a Append) error {
	if err := d.messageEnd(&a); err != nil {
		return err
	}
	return d.End()
}

// AppendNext reads on after a message. If another message follows (RFC 3502), AppendNext sets a to
// its arguments and returns true. Otherwise the command has been read to its end.
func (d *Decoder) AppendNext(a *Append) (another bool, err error) {
	if err := d.messageEnd(a); err != nil {
		return false, err
	}
	if !d.more() {
		return false, d.End()
	}
	*a = Append{Mailbox: a.Mailbox}
	d.appendMessage(a)
	return true, d.err
}

// messageEnd reads the line after the octets of a message. The parts of a message have been read
// with the parenthesis that ends their list.
func (d *Decoder) messageEnd(a *Append) error {
	if a.Catenate {
		return nil
	}
	return d.literalEnd(a.Message, a.UTF8)
}

// literalEnd reads the line after the octets of l, and the parenthesis that ends UTF8 if utf8 is
// set.
func (d *Decoder) literalEnd(l *Literal, utf8 bool) error {
	if d.lit != l || l.left > 0 || !l.coming {
		return errNotDrained // an error of the caller, who can still read the literal
	}
	d.lit = nil
	if err := d.next(); err != nil {
		d.fail(err)
	}
	if utf8 {
		d.expect(')')
	}
	return d.err
}

// An AppendPart is a part of a message that the server puts together: either text from the client,
// or the URL of a stored message or of a part of one (RFC 4469 §3).
type AppendPart struct {
	Text *Literal // nil if URL is set
	UTF8 bool     // the text was given as UTF8 (~{n} ...) (RFC 6855 §4)
	URL  string   // as sent by the client, see ParseURL
}

// AppendPart reads up to the next part of a message into p, and returns false after the last one.
// p must be zero at first, and later hold the previous part, whose text was read to its end.
func (d *Decoder) AppendPart(p *AppendPart) (another bool, err error) {
	if p.Text != nil {
		if err := d.literalEnd(p.Text, p.UTF8); err != nil {
			return false, err
		}
	}
	*p = AppendPart{}
	if !d.more() {
		d.expect(')')
		return false, d.err
	}
	name := d.keyword()
	d.sp()
	switch name {
	case "URL":
		p.URL = d.astring()
		if p.URL == "" {
			d.syntax("a URL is empty")
		}
		return true, d.err
	case "TEXT":
	case "UTF8":
		p.UTF8 = true
		if !d.accept('(') || d.peek() != '~' {
			d.syntax("expected the literal of a part")
		}
	default:
		d.syntax("a part of a message is TEXT or URL")
	}
	p.Text = d.literal()
	return true, d.err
}

// A Replace has the arguments of REPLACE or UID REPLACE (RFC 8508), up to the octets of the
// message.
type Replace struct {
	Old imap.NumSet // one number, which may be "*"
	Append
}

// Replace reads the arguments of REPLACE, or of UID REPLACE if uid is set, up to the message. The
// caller goes on as after Append.
func (d *Decoder) Replace(uid bool) (r Replace, err error) {
	d.sp()
	n := d.setNumber()
	r.Old = imap.SeqSet{{Start: n, Stop: n}}
	if uid {
		r.Old = imap.UIDSet{{Start: imap.UID(n), Stop: imap.UID(n)}}
	}
	r.Append, err = d.Append()
	return r, err
}
