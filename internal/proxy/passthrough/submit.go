package passthrough

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/frontend"
)

// submitCommands are the commands that clients may send after the login. The server trusts this node, so
// XCLIENT or XFORWARD would let a user pose as another one, and STARTTLS would hide them.
var submitCommands = strings.Fields("MAIL RCPT DATA BDAT BURL RSET NOOP QUIT EHLO HELO VRFY EXPN HELP ETRN")

// submitFeatures are the extensions that need no other commands.
var submitFeatures = strings.Fields(`8BITMIME BINARYMIME BURL CHUNKING DELIVERBY DSN ENHANCEDSTATUSCODES ETRN
	EXPN FUTURERELEASE HELP LIMITS MT-PRIORITY PIPELINING REQUIRETLS RRVS SIZE SMTPUTF8 VRFY`)

// maxCommand limits a command, so that no server takes it for two. Postfix reads 2048 bytes.
const maxCommand = 2000

// chunkCommand matches BDAT (RFC 3030 §2).
var chunkCommand = lazy.Regexp(`^(?i)BDAT ([0-9]{1,10})( LAST)?$`)

// A chunk is the data that BDAT announces.
type chunk struct {
	size int64
	last bool
}

// parseChunk returns false unless line is a valid BDAT command.
func parseChunk(line string) (chunk, bool) {
	match := chunkCommand().FindStringSubmatch(line)
	if match == nil {
		return chunk{}, false
	}
	size, _ := strconv.ParseInt(match[1], 10, 64) // ten digits always fit
	return chunk{size: size, last: match[2] != ""}, true
}

const badChunk frontend.Reason = "BDAT is malformed, or the server does not have it"

// submit returns the functions that pass the two directions of a submission. Each command waits for the
// reply to the previous one, so that the proxy and the server always agree where a message begins.
func (l *link) submit() (commands, replies func() error) {
	answers := make(chan response, 1)
	replies = func() error {
		defer close(answers)
		for {
			r, err := readSMTP(l.server.lineConn)
			if err != nil {
				return err
			}
			toHello := l.inHello.Swap(false)
			if toHello && r.ok {
				text := replyText(r)
				r.lines = helloReply(text[0], extensionsAfterLogin(text[1:]))
			}
			if _, err := l.toClient([]byte(strings.Join(r.lines, "\r\n") + "\r\n")); err != nil {
				return err
			}
			select {
			case answers <- r:
			default: // a reply without a command, such as 421
			}
		}
	}
	commands = func() (err error) {
		for err == nil {
			err = l.submitCommand(answers)
		}
		if why, ok := errors.AsType[frontend.Reason](err); ok {
			l.client.stop(why)
		}
		return err
	}
	return commands, replies
}

// extensionsAfterLogin is usable with AUTH, if the server still lists it as Postfix does. Without it,
// programs that log in before each mail give up before they get their 503.
func extensionsAfterLogin(extensions []string) []string {
	lines := usable(extensions)
	if mechanisms, listed := fields(extensions, "AUTH"); listed {
		lines = append(lines, "AUTH "+strings.Join(mechanisms, " "))
	}
	return lines
}

// submitCommand passes one command with its data, and waits for the reply.
func (l *link) submitCommand(answers <-chan response) error {
	line, err := l.client.line()
	if err != nil {
		return err
	}
	name, _, _ := strings.Cut(strings.ToUpper(line), " ")
	if name == "AUTH" { // programs that log in before each mail go on only after this code (RFC 4954 §4)
		return l.refuse(line, "503 5.5.1 Already logged in")
	}
	if !slices.Contains(submitCommands, name) || len(line) > maxCommand || strings.ContainsAny(line, "\r\x00") {
		return l.refuse(line, "502 5.5.1 This command is not available after the login")
	}
	sender := l.server.Sender
	if sender != "" && !allowsCommand(sender, name, line) {
		return l.refuse(line, senderRefusal(sender))
	}
	data, isChunk := parseChunk(line)
	_, chunking := fields(l.server.features, "CHUNKING")
	if name == "BDAT" && (!isChunk || !chunking) {
		return badChunk // the server would take the data for commands
	}
	l.inHello.Store(name == "EHLO")
	if name == "DATA" || name == "BDAT" {
		l.inMessage.Store(true)
	}
	if data.last || name == "BURL" {
		if err := l.beginWrite(); err != nil {
			return err
		}
	}
	if isChunk {
		err = l.passChunk(line, data)
	} else {
		_, err = l.toServer([]byte(line + "\r\n"))
	}
	if err != nil {
		return err
	}
	r, ok := l.awaitReply(name, answers)
	if ok && name == "DATA" && strings.HasPrefix(r.lines[0], "354") {
		if err := l.passMessage(line); err != nil {
			return err
		}
		r, ok = l.awaitReply(endOfData, answers)
	}
	if !ok {
		return io.EOF
	}
	l.client.noteRefusal(line, r.lines)
	moreChunks := isChunk && !data.last && r.ok
	l.inMessage.Store(moreChunks)
	if sender != "" && name == "MAIL" && r.ok {
		l.chunks = &headerCheck{sender: sender}
	}
	l.recordMail(name, line, r)
	return l.noteReply(name, r)
}

// recordMail counts the recipients of a mail, and logs the mail when the server has accepted it. r is the last
// reply to a command.
func (l *link) recordMail(name, line string, r response) {
	if !r.ok {
		return
	}
	isLastChunk := (name == "BDAT" || name == "BURL") && strings.HasSuffix(strings.ToUpper(line), " LAST")
	switch {
	case name == "MAIL":
		l.recipients = 0
	case name == "RCPT":
		l.recipients++
	case name == "DATA", isLastChunk:
		const maxReply = 200
		reply := r.lines[len(r.lines)-1] // it usually has the queue ID
		l.client.log().Int("recipients", l.recipients).Str("reply", reply[:min(len(reply), maxReply)]).Msg("mail submitted")
	}
}

// copyMessage copies the data after DATA, up to the line with a single dot. Servers disagree whether a bare
// LF ends a line, so it becomes CRLF. A dot next to one ends the message only if the client never uses
// CRLF; otherwise it is text, as a guard against SMTP smuggling. An error of beforeEnd leaves the message
// without its end.
func copyMessage(to io.Writer, r *bufio.Reader, beforeEnd func() error) error {
	w := bufio.NewWriterSize(to, 32<<10)
	var last byte = '\n' // of the previous piece
	afterCRLF := true    // the previous piece has ended with CRLF
	usesCRLF := false    // some piece has
	for {
		piece, err := r.ReadSlice('\n') // a line, or a part of a long one
		if err != nil && err != bufio.ErrBufferFull {
			return err
		}
		loneDot := last == '\n' && string(bytes.TrimRight(piece, "\r\n")) == "."
		if loneDot {
			isEnd := afterCRLF && string(piece) == ".\r\n" || !usesCRLF && string(piece) == ".\n"
			if isEnd {
				if err := beforeEnd(); err != nil {
					return err
				}
				w.WriteString(".\r\n")
				return w.Flush()
			}
			w.WriteByte('.') // RFC 5321 §4.5.2
		}
		afterCRLF = bytes.HasSuffix(piece, []byte("\r\n")) || last == '\r' && piece[0] == '\n'
		usesCRLF = usesCRLF || afterCRLF
		last = piece[len(piece)-1]
		if last == '\n' && !afterCRLF {
			w.Write(piece[:len(piece)-1])
			piece = []byte("\r\n")
		}
		if _, err := w.Write(piece); err != nil { // it also returns the errors of earlier writes
			return err
		}
		if r.Buffered() > 0 {
			continue
		}
		if err := w.Flush(); err != nil {
			return err
		}
	}
}
