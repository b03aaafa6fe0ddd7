// Package message parses mails.
//
// A message is parsed once, in one streaming pass, while it is appended: a [Parser] reads the bytes
// and returns a [Message], which is stored with the mail. Later IMAP commands are answered from
// this structure (ENVELOPE, BODYSTRUCTURE, sizes) and by reading ranges of the stored bytes
// (BODY[...], BINARY[...], SEARCH). There are no parse errors: any bytes give a well-formed
// structure, and its ranges agree with BODYSTRUCTURE. [Limits] bound the memory, not the size of
// the mail.
package message

import (
	"strings"
	"time"
)

// A Message is the structure of a mail: its MIME tree with offsets, its ENVELOPE, and the header
// data for sorting, threading and searching. It does not contain the mail's bytes. Goroutines may
// share it once it is complete.
type Message struct {
	Size   int64 // octets of the whole mail, as stored
	HasNUL bool  // the mail contains a NUL octet, so it must be sent as literal8 (RFC 9051 §4.3.1)

	Date       time.Time // sent time in the sender's zone; zero if missing or unreadable
	MessageID  string    // without angle brackets; "" if missing
	InReplyTo  []string  // message ids without angle brackets, at most 100
	References []string  // like InReplyTo, oldest first; of a longer list, the first and the last ones
	Subject    string    // decoded UTF-8, at most 998 octets; "" if missing
	Preview    string    // at most 200 characters of the text, on one line (RFC 8970)

	// Envelope is the ENVELOPE (RFC 9051 §7.5.2) with its parentheses, ready to send. It may
	// contain literals.
	Envelope []byte

	Root Part // the mail itself: HeaderStart is 0, End is Size
}

// A Part is one node of the MIME tree: a body part with its header. All offsets count from the
// start of the mail. Every child is inside its parent's body.
type Part struct {
	Type, Subtype string  // lower-case tokens; text/plain if missing or unreadable
	Params        []Param // parameters of Content-Type, in order
	Encoding      string  // Content-Transfer-Encoding in lower case; "7bit" if missing

	ID                string // Content-ID with its angle brackets
	Description       string // with its encoded words
	Disposition       string // lower-case; "" if missing
	DispositionParams []Param
	Language          []string
	Location          string
	MD5               string

	HeaderStart int64 // of the part's own MIME header (RFC 9051 §6.4.5, MIME)
	BodyStart   int64 // after the blank line that ends the header
	End         int64 // of the body; the line end before a boundary belongs to the boundary (RFC 2046 §5.1.1)
	Lines       int64 // line ends (LF) in the body

	// Children are the parts of a multipart (at least one), or the one embedded mail of a
	// message/rfc822 or message/global, whose header starts at this part's BodyStart. Other parts
	// have none.
	Children []*Part
	// Envelope is the envelope of an embedded mail (message/rfc822 or message/global), in the form
	// of Message.Envelope. Other parts have none.
	Envelope []byte
}

// A Param is one parameter of a Content-Type or Content-Disposition. The value is unquoted but not
// decoded. Names with the asterisks of RFC 2231 stay as they are.
type Param struct {
	Name, Value string
}

// A Range is a piece of a mail: the octets from Start up to, but not including, End.
type Range struct {
	Start, End int64
}

// Len returns the number of octets in the range.
func (r Range) Len() int64 { return r.End - r.Start }

// Body returns the range of the part's body: BODY[n] of part n.
func (p *Part) Body() Range { return Range{p.BodyStart, p.End} }

// Header returns the range of the part's header with its blank line: BODY[n.MIME] of part n.
func (p *Part) Header() Range { return Range{p.HeaderStart, p.BodyStart} }

// IsMultipart reports whether the part is a multipart. Its children are numbered.
func (p *Part) IsMultipart() bool { return p.Type == "multipart" }

// IsMessage reports whether the part embeds a mail (message/rfc822, message/global). Children[0] is
// the root of this mail.
func (p *Part) IsMessage() bool {
	return p.Type == "message" && (p.Subtype == "rfc822" || p.Subtype == "global")
}

// Param returns the value of a Content-Type parameter, not decoded, or "" if it is missing.
func (p *Part) Param(name string) string { return param(p.Params, name) }

func param(params []Param, name string) string {
	for _, q := range params {
		if strings.EqualFold(q.Name, name) {
			return q.Value
		}
	}
	return ""
}
