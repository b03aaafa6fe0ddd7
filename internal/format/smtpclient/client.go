// Package smtpclient has the client's side of the grammar of SMTP and LMTP (RFC 5321 §4).
package smtpclient

import (
	"bufio"
	"errors"
	"io"
	"net/textproto"
	"strings"
)

// maxReply limits a reply, in bytes.
const maxReply = 64 << 10

// ErrLineBreak fails one command. The connection stays usable, because nothing was sent.
var ErrLineBreak = errors.New("an argument for the server contains a line break")

// A Conn sends commands and reads replies. The caller sets deadlines. After STARTTLS it must use a new Conn, which
// lacks the lines that came before TLS (RFC 3207 §4.2).
type Conn struct {
	out   io.Writer
	limit io.LimitedReader
	in    *textproto.Reader
}

// New returns a Conn.
func New(in io.Reader, out io.Writer) *Conn {
	c := &Conn{out: out, limit: io.LimitedReader{R: in}}
	c.in = textproto.NewReader(bufio.NewReader(&c.limit))
	return c
}

// Send writes a command.
func (c *Conn) Send(command string) error {
	if strings.ContainsAny(command, "\r\n") {
		return ErrLineBreak
	}
	_, err := io.WriteString(c.out, command+"\r\n")
	return err
}

// Reply returns the text of a reply. Unless its code begins with the digits of want, the error is a *textproto.Error.
func (c *Conn) Reply(want int) (string, error) {
	c.limit.N = maxReply
	_, text, err := c.in.ReadResponse(want)
	return text, err
}

// Do is Send and Reply.
func (c *Conn) Do(want int, command string) (string, error) {
	if err := c.Send(command); err != nil {
		return "", err
	}
	return c.Reply(want)
}

// Extensions returns the names in the text of a reply to EHLO or LHLO, in upper case.
func Extensions(reply string) map[string]bool {
	extensions := map[string]bool{}
	for _, line := range strings.Split(reply, "\n")[1:] {
		name, _, _ := strings.Cut(line, " ")
		extensions[strings.ToUpper(name)] = true
	}
	return extensions
}
