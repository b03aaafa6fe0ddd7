package imapclient

import "github.com/emersion/go-imap/v2"

// A Command is one of this package's commands: a pointer to a struct that embeds a Reply. It can be
// used only once.
type Command interface {
	// name returns the command's name, for errors.
	name() string
	// write writes the command's name and arguments.
	write(w *writer)
	// update handles an Update if it belongs to this command, and reports whether it does.
	update(r *reader, u *Update) bool
	// data reads an untagged response, without its line end, if it belongs to this command. It
	// reports whether it does.
	data(c *Conn, kind string, r *reader) bool
	// code handles a response code if it belongs to this command, and reports whether it does. The
	// code is from an untagged response or from the command's tagged one.
	code(c *Conn, code imap.ResponseCode, arg *reader) bool
	reply() *Reply
}

// A converser is a Command that goes on after its first line, in turns with the server.
type converser interface{ converse(w *writer) }

var (
	_ converser = (*idle)(nil)
	_ converser = (*authenticate)(nil)
)

// An ender is a Command with work to do after its tagged response.
type ender interface{ ended(c *Conn) }

// A Reply is the outcome of a command.
type Reply struct {
	// Err is nil for OK, and a *StatusError for NO and BAD. If the connection ended first, it is
	// the connection's error.
	Err error
	// Code and Text are from the server's OK. Text is meant for people.
	Code imap.ResponseCode
	Text string
}

func (r *Reply) reply() *Reply                             { return r }
func (*Reply) update(*reader, *Update) bool                { return false }
func (*Reply) data(*Conn, string, *reader) bool            { return false }
func (*Reply) code(*Conn, imap.ResponseCode, *reader) bool { return false }
func (r *Reply) ok(s *status)                              { r.Code, r.Text = s.code, s.text }
