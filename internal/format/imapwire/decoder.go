package imapwire

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/defaults"
)

// A Decoder reads the commands of one connection. Only one goroutine may use it at a time. The zero
// value is ready once Reset was called and Limits and Continue are set.
type Decoder struct {
	// Limits may be changed between commands.
	Limits Limits
	// Continue sends a command continuation request ("+ ...") and flushes it. The Decoder calls it
	// for a synchronising literal whose size is within the limits.
	Continue func() error
	// UTF8 is set after ENABLE UTF8=ACCEPT or IMAP4rev2. Then mailbox names are UTF-8, not modified
	// UTF-7 (RFC 6855 §3, RFC 9051 §5.1).
	UTF8 bool
	// Delimiter, if not 0, is the client's hierarchy delimiter. It is exchanged with "/" in mailbox names.
	Delimiter byte
	// UIDOnly is set after ENABLE UIDONLY. Then sequence numbers are errors (RFC 9586 §3).
	UIDOnly bool
	// PassOn is set if the account's server may know FETCH items, STORE items and search keys that this
	// package does not know. Then they are no errors.
	PassOn bool
	// Observer, if set, sees all input.
	Observer Observer
	// Checker, if set, can refuse each command whose arguments have arrived.
	Checker Checker

	r *bufio.Reader
	// err is the first error in the arguments of the current command. The line seems to be at its end
	// then, so the grammar needs to check err only at the end, and loops over arguments end too.
	err          error
	open         bool   // a command has begun, and its last CRLF has not been read
	used         int    // octets of this command's lines and buffered literals so far
	arguments    int    // of this command so far
	longestLine  int    // octets, in this command so far
	textOctets   int    // of this command's search texts and header field names so far
	stringOctets int    // of this command's strings so far, without literals
	lists        int    // this command's sets of several ranges so far
	isKept       bool   // the command's arguments outlast it
	namesInbox   bool   // see NamesInbox
	seg          []byte // current line without its end; points into r's buffer, or is equal to longLine
	pos          int    // index of the next octet in seg
	longLine     []byte // buffer for a line that is longer than r's buffer
	truncated    bool   // the current line is too long, and its rest has not been read
	overlongSize int    // octets read of a line that is too long; otherwise 0
	// lit is the literal whose header was read last, if its octets have not been read.
	lit *Literal
}

// An Observer sees the input of a Decoder.
type Observer interface {
	// Consumed gets each octet once and in order, when the Decoder takes it from its reader, also if
	// it skips the octet. p is valid only during the call.
	Consumed(p []byte)
}

// Reset makes the Decoder read from r; call it between two commands. The Decoder reads no further
// than it needs, except into r's buffer. r may be nil while the connection waits without a buffer.
func (d *Decoder) Reset(r *bufio.Reader) {
	d.r = r
	d.close()
}

// A Command has the tag and the name of a command.
type Command struct {
	Tag  string // empty if it could not be read: then the answer is untagged
	Name string // upper case; UID commands have both words, such as "UID FETCH"
}

// maxTag limits the length of a tag in octets, because each response repeats it. Clients use fewer
// than 20 octets.
const maxTag = 256

// Command waits for the next command and reads its tag and name. It first skips the rest of the
// previous command, if any. With a *SyntaxError or *TooBigError it still returns the tag, if there
// was one. At the end of the stream between two commands the error is io.EOF.
func (d *Decoder) Command() (Command, error) {
	var cmd Command
	if err := d.Discard(); err != nil {
		return cmd, err
	}
	d.namesInbox = false
	err := d.next()
	_, tooBig := errors.AsType[*TooBigError](err)
	if err != nil && !tooBig {
		if err == io.ErrUnexpectedEOF && len(d.seg) == 0 {
			err = io.EOF
		}
		return cmd, err
	}
	tag := d.take(func(c byte) bool { return isAStringChar(c) && c != '+' })
	if len(tag) > 0 && len(tag) <= maxTag && d.pos < len(d.seg) && d.seg[d.pos] == ' ' {
		cmd.Tag = string(tag)
		d.pos++
	} else if !tooBig {
		return cmd, syntax("command has no tag")
	}
	if tooBig {
		return cmd, err
	}
	name := d.take(isAtomChar)
	if len(name) == 0 {
		return cmd, syntax("command has no name")
	}
	cmd.Name = upper(name)
	if cmd.Name == "UID" {
		if !d.more() || !isAtomChar(d.peek()) {
			return cmd, syntax("UID needs a command")
		}
		cmd.Name = "UID " + d.keyword()
	}
	return cmd, nil
}

// End reads the CRLF that ends a command, and spaces before it. It returns the first error of the
// command's arguments.
func (d *Decoder) End() error {
	for d.accept(' ') {
	}
	if !d.open || d.pos != len(d.seg) {
		d.syntax("unexpected text at end of command")
	}
	if d.err != nil {
		return d.err
	}
	d.close()
	if d.Checker == nil {
		return nil
	}
	return d.Checker.CheckCommand()
}

// A Checker decides whether a command may run.
type Checker interface {
	// CheckCommand is called when a command has been read to its end, including all literals. Its
	// result is that of the Decoder's method which has read the end.
	CheckCommand() error
}

// fail keeps the first error of a command.
func (d *Decoder) fail(err error) {
	if d.err == nil {
		d.err = err
	}
	d.pos = len(d.seg)
}

// syntax means that a command does not follow the grammar.
func (d *Decoder) syntax(msg string) { d.fail(syntax(msg)) }

// close forgets the current command and releases its memory.
func (d *Decoder) close() {
	d.open, d.used, d.err = false, 0, nil
	d.arguments = 0
	d.longestLine = 0
	d.textOctets = 0
	d.stringOctets = 0
	d.lists = 0
	d.isKept = false
	d.seg, d.pos = nil, 0
	d.longLine, d.truncated, d.overlongSize = nil, false, 0
	d.lit = nil
}

// ReadLine reads one line that is not a command, such as DONE (RFC 9051
// §6.3.13), without its CRLF. The line is valid until the next call. A line
// longer than Limits.Line is a *TooBigError; Discard then skips its rest.
func (d *Decoder) ReadLine() ([]byte, error) {
	if err := d.Discard(); err != nil {
		return nil, err
	}
	if err := d.next(); err != nil {
		if err == io.ErrUnexpectedEOF && len(d.seg) == 0 {
			err = io.EOF
		}
		return nil, err
	}
	line := d.seg
	d.close()
	return line, nil
}

func upper(b []byte) string { return strings.ToUpper(string(b)) }

// Limits are the sizes allowed for one command, in octets. Zero allows nothing, except for NonSync.
type Limits struct {
	Line    int // one line without CRLF: a whole command, or its part between two literals
	Literal int // one literal in place of a string; not the message of APPEND
	Command int // all lines and string literals of one command together
	// NonSync limits non-synchronising literals, including the message of APPEND: 4096 for LITERAL-
	// (RFC 7888 §5); zero for LITERAL+, where only the other limits apply.
	NonSync int64
	// Discard limits the octets skipped after an error to find the next command.
	Discard int64
	// While Command has the value of DefaultLimits, a command of more than 256 KiB may have 1,000
	// arguments and 16 KiB of search texts and header field names. If Line has its default too, a
	// command with a line of more than 64 KiB may have 10,000 arguments and 64 KiB of strings. A set of
	// messages is one argument, and both kinds of command may have 10 sets of several ranges.
	// ExplicitLine and ExplicitCommand mark a value as chosen, even if it equals the default.
	ExplicitLine, ExplicitCommand bool
}

// DefaultLimits are for clients that have logged in.
func DefaultLimits() Limits {
	return Limits{
		Line:    defaults.IMAPMaxLine,
		Literal: defaults.IMAPMaxLiteral,
		Command: defaults.IMAPMaxCommand,
		Discard: 64 << 20,
	}
}

// PreAuthLimits are for clients that have not logged in. They suffice for LOGIN, a SASL initial
// response, and the longest ID (RFC 2971 §3.3) with a backslash before each octet.
func PreAuthLimits() Limits {
	return Limits{Line: 64 << 10, Literal: 4 << 10, Command: 64 << 10, Discard: 128 << 10}
}

// A SyntaxError means that a command does not follow the grammar. The answer is BAD with Msg, which
// never contains text from the client.
type SyntaxError struct {
	Msg  string
	Code imap.ResponseCode // for the answer; empty: none
	// Desync means that the start of the next command cannot be found: the connection must end
	// after the answer.
	Desync bool
}

func (e *SyntaxError) Error() string { return e.Msg }

// A TooBigError means that a line, a literal or a whole command is longer than the Decoder's
// [Limits]. The answer is BAD or NO with [TOOBIG].
type TooBigError struct {
	What  string // "line", "literal", "command" or "non-synchronising literal"
	Size  int64  // announced octets; 0 if no size was announced
	Limit int64  // octets
}

func (e *TooBigError) Error() string {
	return fmt.Sprintf("%s is longer than %d octets", e.What, e.Limit)
}

// A BadCharsetError means that SEARCH named an unknown charset, or that a text is not valid in its
// charset. The answer is NO [BADCHARSET (US-ASCII UTF-8)] (RFC 9051 §6.4.4): then clients try
// another charset or search by themselves. After BAD they give up.
type BadCharsetError struct{}

func (e *BadCharsetError) Error() string {
	return "unknown charset, or the text is not valid in it"
}

// errNotAccepted and errNotDrained are errors of the calling code, not of the client.
var (
	errNotAccepted = errors.New("wire: synchronising literal read before Accept")
	errNotDrained  = errors.New("wire: literal not read completely")
)

func syntax(msg string) error { return &SyntaxError{Msg: msg} }
