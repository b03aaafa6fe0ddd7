package relay

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/auth"
	"github.com/starling-mail/starling/internal/door"
)

// maxLine limits a line, together with its literals. Tokens can have some kilobytes.
const maxLine = 64 << 10

// maxStrings limits the strings of a command before the login.
const maxStrings = 10

// maxResponse limits the lines of one response of a server.
const maxResponse = 1000

const (
	tooLong    door.Reason = "a line is too long"
	openString door.Reason = "a string has no end"
)

// A text is a connection on which commands and responses are lines.
type text struct {
	net.Conn
	r *bufio.Reader
}

func newText(c net.Conn) *text { return &text{c, bufio.NewReader(c)} }

// line reads a line without its end.
func (t *text) line() (string, error) { return t.lineUpTo(maxLine) }

func (t *text) lineUpTo(limit int) (string, error) {
	var parts [][]byte // a growing buffer would leave garbage of several times the size
	for size := 0; ; {
		part, err := t.r.ReadSlice('\n')
		switch size += len(part); {
		case size > limit+len("\r\n"):
			return "", tooLong
		case err == nil:
			return string(bytes.TrimRight(bytes.Join(append(parts, part), nil), "\r\n")), nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return "", err
		}
		parts = append(parts, bytes.Clone(part))
	}
}

// say writes lines, each without its end.
func (t *text) say(lines ...string) error {
	_, err := io.WriteString(t.Conn, strings.Join(lines, "\r\n")+"\r\n")
	return err
}

// do sends a command and reads the response with read.
func (t *text) do(command string, read func(*text) (response, error)) (response, error) {
	if err := t.say(command); err != nil {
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

// refusedError is the response of the user's server if it refuses a login. The client gets it.
type refusedError struct{ response }

func (e refusedError) Error() string {
	return fmt.Sprintf("the server refuses the login: %q", strings.Join(e.lines, " "))
}

func (e refusedError) Is(target error) bool { return e.wrong && target == auth.ErrCredentials }

// expect returns an error unless the server has agreed.
func expect(r response, err error) error {
	if err == nil && !r.ok {
		err = fmt.Errorf("the server answers %q", strings.Join(r.lines, " "))
	}
	return err
}

// readStrings splits a line of ManageSieve into its strings and words (RFC 5804 §1.2). It reads the
// literals to which the line refers.
func (t *text) readStrings(line string) (list []string, err error) {
	for size := len(line); ; {
		line = strings.TrimLeft(line, " ")
		switch {
		case len(list) > maxStrings:
			return nil, tooLong
		case line == "":
			return list, nil
		case line[0] == '"':
			var b strings.Builder
			i := 1
			for ; i < len(line) && line[i] != '"'; i++ {
				if line[i] == '\\' && i+1 < len(line) {
					i++
				}
				b.WriteByte(line[i])
			}
			if i == len(line) {
				return nil, openString
			}
			list, line = append(list, b.String()), line[i+1:]
		case line[0] == '{':
			n, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimSuffix(line[1:], "}"), "+"), 10, 31)
			if size += int(n); err != nil || size > maxLine || !strings.HasSuffix(line, "}") {
				return nil, tooLong
			}
			literal := make([]byte, n)
			if _, err := io.ReadFull(t.r, literal); err != nil {
				return nil, err
			}
			if line, err = t.lineUpTo(maxLine - size); err != nil {
				return nil, err
			}
			size += len(line)
			list = append(list, string(literal))
		default:
			word, rest, _ := strings.Cut(line, " ")
			list, line = append(list, word), rest
		}
	}
}

// quote returns a string of ManageSieve.
func quote(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\r", " ", "\n", " ").Replace(s) + `"`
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

// The messages of SASL are in base64. An empty one decodes to a slice that is not nil.
var encode, decode = base64.StdEncoding.EncodeToString, base64.StdEncoding.DecodeString
