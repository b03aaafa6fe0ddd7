package imapserver

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/mailbox"
)

// A catenation reads a message that consists of parts (RFC 4469 §3). It implements io.Reader. No
// part is in memory as a whole.
type catenation struct {
	*conn
	limit int64 // octets that the message may have

	part imapwire.AppendPart // the current part
	data io.Reader           // the rest of the current part; nil: the next part must be opened
	url  *urlPart            // the current part, if it is a URL
	last urlMessage
	size int64 // octets read so far
	err  error // the end of the message, or the first failure

	binary bool // a part so far has binary content
}

// catenate receives a message that consists of parts, and reports whether one of them is binary.
func (c *conn) catenate() (draft mailstore.Draft, binary bool, err error) {
	r := &catenation{conn: c, limit: c.appendLimit()}
	defer r.last.close()
	defer r.closeURL()
	draft, err = c.account.receiver.Receive(c.ctx(), r, r.limit)
	switch {
	case r.err != nil && r.err != io.EOF:
		err = r.err // the store may have wrapped it
	case mailbox.KindOf(err) == mailbox.TooBig:
		err = errTooBig // RFC 4469 §4.2
	case err == nil && r.size == 0:
		draft.Discard()
		err = errEmpty
	}
	if err != nil {
		return nil, false, err
	}
	return draft, r.binary, nil
}

func (r *catenation) Read(p []byte) (int, error) {
	for r.err == nil {
		if r.data == nil {
			r.err = r.next()
			continue
		}
		n, err := r.data.Read(p)
		r.size += int64(n)
		if err == io.EOF {
			r.data, err = nil, r.closeURL()
		}
		r.err = err
		if n > 0 {
			return n, nil
		}
	}
	return 0, r.err
}

// next opens the next part. After the last part it returns io.EOF.
func (r *catenation) next() error {
	another, err := r.dec.AppendPart(&r.part)
	if err != nil {
		return err
	}
	if !another {
		return io.EOF
	}
	text := r.part.Text
	if text == nil {
		r.url, err = r.openPart(r.part.URL)
		if err == nil {
			r.data = r.url.data
		}
		return err
	}
	if err := r.checkLiteral(text, r.part.UTF8); err != nil {
		return err
	}
	if text.Size > r.limit-r.size {
		return errTooBig
	}
	r.binary = r.binary || isBinary(text, r.part.UTF8)
	r.data = text
	return text.Accept()
}

// closeURL ends the current part, if it is a URL.
func (r *catenation) closeURL() (err error) {
	if r.url != nil {
		err = r.url.close()
		r.url = nil
	}
	return err
}

// openPart opens the data of a URL in APPEND. The URL must be relative (RFC 4469 §3).
func (r *catenation) openPart(s string) (*urlPart, error) {
	u, err := imapwire.ParseURL(s)
	var part *urlPart
	switch {
	case err != nil:
		return nil, badURL(s, err.Error())
	case u.Absolute || u.Access != "":
		return nil, badURL(s, "a URL in APPEND must have neither a server nor URLAUTH")
	}
	u.Mailbox = r.dec.URLMailbox(&u)
	box, err := r.urlMailbox(&u)
	if err == nil && !r.account.onBackend() {
		r.logOpened(&box)
	}
	if err == nil {
		part, err = r.account.messages.openURL(r.conn, &r.last, &box, &u)
	}
	if err == nil && part.absent {
		part.close()
		err = &urlError{"the message has no such part"}
	}
	if e, ok := errors.AsType[*urlError](err); ok {
		return nil, badURL(s, e.text)
	}
	return part, err
}

// badURL returns the error for an APPEND with an invalid URL (RFC 4469 §4.1).
func badURL(s, why string) error {
	var code strings.Builder
	for i := range min(len(s), maxEchoedURL) {
		if c := s[i]; c <= ' ' || c >= 0x7f || c == ']' { // a response code cannot have them
			fmt.Fprintf(&code, "%%%02X", c)
		} else {
			code.WriteByte(c)
		}
	}
	return no(imap.ResponseCode(badURLCode+code.String()), why)
}

// maxEchoedURL limits the octets of a URL that badURL repeats, since each can become three.
const maxEchoedURL = 64 << 10

// badURLCode is the response code of badURL, up to the URL.
const badURLCode = "BADURL "

// isBadURL reports whether err is a result of badURL.
func isBadURL(err error) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && strings.HasPrefix(string(e.code), badURLCode)
}

// missingDestination returns TRYCREATE if the destination of a message with a bad URL does not exist, and
// otherwise nil. A backend has not been asked yet, since it gets only complete messages.
func (c *conn) missingDestination(to *mailstore.Info) error {
	_, err := c.lookup(to.Name)
	if mailbox.KindOf(err) != mailbox.NonExistent {
		return nil
	}
	return tryCreate(to.Name, err)
}
