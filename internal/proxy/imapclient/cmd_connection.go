package imapclient

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/network/clientconn"
	"github.com/starling-mail/starling/mailbox"
)

// A simple is a command without arguments.
type simple struct {
	Reply
	line string
}

func (s *simple) name() string    { return s.line }
func (s *simple) write(w *writer) { w.raw(s.line) }

// Capability asks for the server's capabilities, for Conn.Caps (RFC 9051 §6.1.1).
type Capability struct{ Reply }

func (*Capability) name() string    { return "CAPABILITY" }
func (*Capability) write(w *writer) { w.raw("CAPABILITY") }

// Noop does nothing, but lets the server send updates (RFC 9051 §6.1.2).
type Noop struct{ Reply }

func (*Noop) name() string    { return "NOOP" }
func (*Noop) write(w *writer) { w.raw("NOOP") }

// Unselect leaves the selected mailbox without an expunge (RFC 3691 §2). The server must have
// UNSELECT or IMAP4rev2.
type Unselect struct {
	Reply
	// Expunge makes it CLOSE, which every server has. It removes the messages with \Deleted if the user
	// may do so (RFC 9051 §6.4.1).
	Expunge bool
}

func (u *Unselect) name() string {
	if u.Expunge {
		return "CLOSE"
	}
	return "UNSELECT"
}

func (u *Unselect) write(w *writer) {
	w.c.leaveMailbox()
	w.raw(u.name())
}

func (u *Unselect) ended(c *Conn) {
	if u.Err == nil {
		c.selected = Selected{}
		c.loseModSeq()
	}
}

// Logout sends LOGOUT (RFC 9051 §6.1.3), and closes the connection even if that fails.
func (c *Conn) Logout(ctx context.Context) error {
	c.socket.loggingOut = true
	err := c.Do(ctx, &simple{line: "LOGOUT"})
	if c.bye != nil {
		err = nil // errors after BYE do not matter
	}
	_ = c.end(&NetworkError{Op: "close", Err: ErrClosed})
	return err
}

// Enable enables extensions (RFC 5161 §3.1), which must be among the server's capabilities.
// Conn.QResync reports whether QRESYNC was enabled.
type Enable struct {
	Reply
	Caps []imap.Cap
}

func (*Enable) name() string { return "ENABLE" }

func (e *Enable) write(w *writer) {
	w.raw("ENABLE")
	for _, name := range e.Caps {
		w.raw(" ")
		w.atom(string(name))
	}
}

// ID exchanges names and versions of client and server (RFC 2971 §3.1).
type ID struct {
	Reply
	Fields [][2]string // name and value
	Server [][2]string // the server's fields, as many as fit into Limits.Memory
}

func (*ID) name() string { return "ID" }

func (i *ID) write(w *writer) {
	if len(i.Fields) == 0 {
		w.raw("ID NIL")
		return
	}
	w.raw("ID (")
	for n, f := range i.Fields {
		if n > 0 {
			w.raw(" ")
		}
		w.string(f[0])
		w.raw(" ")
		w.string(f[1])
	}
	w.raw(")")
}

func (i *ID) ended(c *Conn) {
	hasName := slices.ContainsFunc(i.Fields, func(field [2]string) bool { return field[0] == "name" })
	c.sentName = c.sentName || hasName && i.Err == nil
	c.resemblesDovecot = c.resemblesDovecot || slices.Contains(i.Server, [2]string{"name", "Dovecot"})
}

func (i *ID) data(_ *Conn, kind string, r *reader) bool {
	if kind != "ID" {
		return false
	}
	r.spaces()
	if r.peek() != '(' {
		r.nstring()
		return true
	}
	name, odd := "", false
	r.list(func() {
		b, _ := r.nstring()
		odd = !odd
		if odd {
			name = string(b)
			return
		}
		if r.reserve(len(name) + len(b) + 48) {
			i.Server = append(i.Server, [2]string{name, string(b)})
		}
	})
	return true
}

// Namespace asks for the namespaces (RFC 2342 §5).
type Namespace struct {
	Reply
	Namespaces
}

// Namespaces are the namespaces of the user's own, other users' and shared mailboxes.
type Namespaces struct{ Personal, Other, Shared []Prefix }

// A Prefix describes one namespace.
type Prefix struct {
	Name      string // prefix of the mailbox names in it, UTF-8
	Delimiter string // hierarchy delimiter, empty if there are no levels
}

func (*Namespace) name() string    { return "NAMESPACE" }
func (*Namespace) write(w *writer) { w.raw("NAMESPACE") }

func (n *Namespace) data(c *Conn, kind string, r *reader) bool {
	if kind != "NAMESPACE" {
		return false
	}
	for _, into := range []*[]Prefix{&n.Personal, &n.Other, &n.Shared} {
		*into = nil
		r.spaces()
		if r.peek() != '(' {
			r.nstring()
			continue
		}
		r.list(func() {
			var p Prefix
			r.expect('(')
			ok := true
			if raw := r.astring(); len(raw) > 0 {
				p.Name, ok = decodeName(raw, c.utf8)
			}
			r.spaces()
			p.Delimiter = r.delimiter()
			for r.spaces(); r.peek() != ')' && r.err == nil; r.spaces() {
				r.ignore() // extensions
			}
			r.expect(')')
			if !ok {
				c.skipped++
			} else if r.reserve(len(p.Name) + 32) {
				*into = append(*into, p)
			}
		})
	}
	c.namespaces = n.Namespaces
	return true
}

// delimiter reads a hierarchy delimiter, or NIL as "". Some servers send a backslash without its
// escape, or no quotes.
func (r *reader) delimiter() string {
	if r.peek() != '"' {
		if d, _ := r.nstring(); len(d) == 1 {
			return string(d)
		}
		return ""
	}
	r.next()
	d := r.next()
	switch {
	case d == '"':
		return ""
	case d != '\\':
	case r.accept('"') && r.peek() != '"':
		return "\\"
	default:
		d = r.next()
	}
	r.expect('"')
	return string(d)
}

// modSeq reads a mod-sequence of 1 to 2^63-1 (RFC 7162 §7). It returns 0 for an invalid one.
func (r *reader) modSeq() mailbox.ModSeq { return mailbox.ModSeq(r.figure(math.MaxInt64)) }

var errNoDeflate = errors.New("conn: compression needs Dialer.Deflate")

// Compress compresses all further data in both directions (RFC 4978). The server must have
// COMPRESS=DEFLATE. The compression needs 34 KiB of memory until the connection ends.
func (c *Conn) Compress(ctx context.Context) error {
	if c.dialer.Deflate == nil {
		return errNoDeflate
	}
	finish, err := c.begin(ctx)
	if err != nil {
		return err
	}
	return finish(c.compress())
}

func (c *Conn) compress() error {
	if err := c.run([]Command{&simple{line: "COMPRESS DEFLATE"}}); err != nil {
		return err
	}
	// The server compresses all data after its reply. Some of it may be in the buffer already.
	rest := append([]byte(nil), c.r.buf[c.r.pos:c.r.end]...)
	c.r.pos = c.r.end
	c.r.src = clientconn.NewInflater(io.MultiReader(bytes.NewReader(rest), c.r.src))
	c.top = &deflated{c.top, c.dialer.Deflate}
	return nil
}

// A deflated compresses written data.
type deflated struct {
	w io.Writer
	d *clientconn.Deflate
}

func (d *deflated) Write(p []byte) (int, error) { return d.d.Compress(d.w.Write, p) }
