package passthrough

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/format/sievewire"
	"github.com/starling-mail/starling/internal/frontend"
)

// maxLine limits a line, together with its literals. Tokens can have some kilobytes.
const maxLine = 64 << 10

// maxStrings limits the strings of a command before the login.
const maxStrings = 10

// maxResponse limits the lines of one response of a server.
const maxResponse = 1000

const tooLong frontend.Reason = "a line is too long"

// A lineConn is a connection on which commands and responses are lines.
type lineConn struct {
	net.Conn
	r        *bufio.Reader
	observer observer // may be nil
}

func newLineConn(c net.Conn) *lineConn {
	t := &lineConn{Conn: c}
	t.r = bufio.NewReader(t)
	return t
}

// line reads a line without its end.
func (t *lineConn) line() (string, error) {
	var parts [][]byte // a growing buffer would leave garbage of several times the size
	size := 0
	for {
		part, err := t.r.ReadSlice('\n')
		size += len(part)
		switch {
		case size > maxLine+len("\r\n"):
			return "", tooLong
		case err == nil:
			line := bytes.Join(append(parts, part), nil)
			return string(bytes.TrimRight(line, "\r\n")), nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return "", err
		}
		parts = append(parts, bytes.Clone(part))
	}
}

// say writes lines, each without its end.
func (t *lineConn) say(lines ...string) error {
	_, err := io.WriteString(t, strings.Join(lines, "\r\n")+"\r\n")
	return err
}

var errLineBreak = errors.New("an argument for the server contains a line break")

// do sends a command of one line, and reads the response with read.
func (t *lineConn) do(command string, read func(*lineConn) (response, error)) (response, error) {
	return t.doLines([]string{command}, read)
}

// doLines is do for a command with a literal, whose content is a line of its own.
func (t *lineConn) doLines(command []string, read func(*lineConn) (response, error)) (response, error) {
	if slices.ContainsFunc(command, func(line string) bool { return strings.ContainsAny(line, "\r\n") }) {
		return response{}, errLineBreak
	}
	if err := t.say(command...); err != nil {
		return response{}, err
	}
	return read(t)
}

// A response is the answer of a server to one command.
type response struct {
	ok        bool
	challenge bool     // of SASL
	wrong     bool     // the response to a login means that the credentials are wrong
	lines     []string // as the server has sent them
}

// joined returns the lines of the response as one text.
func (r response) joined() string { return strings.Join(r.lines, " ") }

// refusedError is the response of the user's server if it refuses a login. The client gets it.
type refusedError struct{ response }

var _ auth.ServerAnswer = refusedError{}

func (e refusedError) Error() string {
	return fmt.Sprintf("the server refuses the login: %q", e.joined())
}

func (e refusedError) Is(target error) bool { return e.wrong && target == auth.ErrCredentials }

// IsBye reports whether a ManageSieve server has answered a login with BYE, and blames no limit of the user.
func IsBye(err error) bool {
	refusal, ok := errors.AsType[refusedError](err)
	if !ok {
		return false
	}
	text := strings.ToUpper(refusal.joined())
	return strings.HasPrefix(text, "BYE") && !strings.Contains(text, "CONNECTIONS")
}

// IsServerFailure reports whether a server has refused a login because of a problem of its own, and
// not because of the credentials or of a limit for this user.
func IsServerFailure(err error) bool {
	refusal, ok := errors.AsType[refusedError](err)
	if !ok || refusal.wrong {
		return false
	}
	text := strings.ToUpper(refusal.joined())
	if strings.Contains(text, "CONNECTIONS") { // Dovecot's limit per user has the same codes
		return false
	}
	// RFC 3206 §4, RFC 5804 §1.3 and RFC 4954 §6.
	for _, start := range []string{"-ERR [SYS/", "NO (TRYLATER", "BYE (TRYLATER", "454", "451", "421"} {
		if strings.HasPrefix(text, start) {
			return true
		}
	}
	return false
}

var (
	// ErrTurnedAway is wrapped by the error for a server whose greeting refuses the connection.
	ErrTurnedAway = errors.New("the server's greeting is a refusal, or of another protocol")
	// ErrVerification is wrapped by the error of Target.Verify, which says nothing about the server.
	ErrVerification = errors.New("cannot verify the credentials")
)

// expectGreeting returns an error unless the server has accepted the connection.
func expectGreeting(r response, err error) error {
	if err == nil && !r.ok {
		return fmt.Errorf("%w: %q", ErrTurnedAway, r.joined())
	}
	return err
}

// expect returns an error unless the server has agreed.
func expect(r response, err error) error {
	if err == nil && !r.ok {
		err = fmt.Errorf("the server answers %q", r.joined())
	}
	return err
}

// readStrings splits a line of ManageSieve into its words. It reads the literals to which the line refers.
func (t *lineConn) readStrings(line string, lenient bool) ([]string, error) {
	reader := sievewire.Reader{In: t.r, ReadLine: t.line, MaxWords: maxStrings, KeptLiteral: maxLine, MaxSize: maxLine, Lenient: lenient}
	words, err := reader.Words(line)
	if errors.Is(err, sievewire.ErrTooLong) {
		return nil, tooLong
	}
	return words, err
}

// fields finds the value of a capability whose name is the first word. The names have any letter case.
func fields(lines []string, name string) ([]string, bool) {
	for _, l := range lines {
		if f := strings.Fields(l); len(f) > 0 && strings.EqualFold(f[0], name) {
			return f[1:], true
		}
	}
	return nil, false
}

func has(list []string, word string) bool {
	return slices.ContainsFunc(list, func(w string) bool { return strings.EqualFold(w, word) })
}

// encode returns a SASL message in base64.
func encode(message []byte) string { return base64.StdEncoding.EncodeToString(message) }

// decode is the reverse of encode. An empty message gives a slice that is not nil.
func decode(text string) ([]byte, error) { return base64.StdEncoding.DecodeString(text) }
