package passthrough

import (
	"bytes"
	"fmt"
	"io"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/frontend"
)

// This file enforces Target.Sender.

// maxHeader limits the header of a message whose sender is checked.
const maxHeader = 256 << 10

// wrongSender ends a session: only a broken connection makes the server drop a message that has begun.
const wrongSender frontend.Reason = "the message has another sender than the user"

// mailCommand matches MAIL, and captures the reverse-path. Old devices add a space, or omit the brackets.
var mailCommand = lazy.Regexp(`^(?i)MAIL FROM: *(?:<([^<> ]*)>|([^<> ]+))(?: .*)?$`)

// allowsCommand reports whether a command may reach the server if only sender may send.
func allowsCommand(sender, name, line string) bool {
	switch name {
	case "BURL": // the message would not pass the proxy
		return false
	case "MAIL":
		match := mailCommand().FindStringSubmatch(line)
		if match == nil {
			return false
		}
		path := match[1] + match[2]
		return path == "" || strings.EqualFold(path, sender) // receipts have none
	}
	return true
}

// senderRefusal returns the reply to a command or a message with another sender.
func senderRefusal(sender string) string {
	return "550 5.7.1 This login may send only as " + sender + ": put this address into MAIL FROM and From, " +
		"and no other one into From or Sender"
}

// A verdict is the judgement of a message's header.
type verdict uint8

const (
	undecided verdict = iota // the header is not complete yet
	otherSender
	ownSender
	repairable // the header names nobody else, but the server must get it from repairHeader
)

// A headerCheck collects the beginning of one message, until it can judge the header. The server must
// not get the end of the message before that.
type headerCheck struct {
	sender  string
	head    []byte // the parts up to the one that has led to the verdict
	verdict verdict
	allowed []byte // head as the server may get it
}

// add takes the next part of the message, while the verdict is undecided.
func (h *headerCheck) add(part []byte, last bool) {
	const emptyLine = "\r\n\r\n"
	searched := max(len(h.head)-len(emptyLine), 0)
	h.head = append(h.head, part...)
	end := bytes.Index(h.head[searched:], []byte(emptyLine))
	switch {
	case bytes.HasPrefix(h.head, []byte("\r\n")):
		h.judge(0)
	case end >= 0:
		h.judge(searched + end + len("\r\n"))
	case last:
		h.judge(len(h.head))
	case len(h.head) >= maxHeader:
		h.verdict = otherSender
	}
}

// judge gives the verdict on the header, which has the first length bytes of the message.
func (h *headerCheck) judge(length int) {
	header := string(h.head[:length])
	repaired, ok := repairHeader(header, h.sender)
	switch {
	case !ok:
		h.verdict = otherSender
	case repaired == header:
		h.verdict = ownSender
		h.allowed = h.head
	default:
		h.verdict = repairable
		h.allowed = append([]byte(repaired), h.head[length:]...)
	}
}

// filter returns a writer for the output of copyMessage. It holds the header back until the verdict,
// and discards a refused message.
func (h *headerCheck) filter(server io.Writer) io.Writer {
	const endOfData = ".\r\n"
	return writerFunc(func(part []byte) (int, error) {
		out := part
		if h.verdict == undecided {
			h.add(part, false)
			ended := string(h.head) == endOfData || bytes.HasSuffix(h.head, []byte("\n"+endOfData))
			if h.verdict == undecided && ended {
				h.judge(len(h.head) - len(endOfData))
			}
			out = h.allowed
		}
		if h.verdict == undecided || h.verdict == otherSender {
			return len(part), nil
		}
		_, err := server.Write(out)
		return len(part), err
	})
}

// refuse answers a command in place of the server.
func (l *link) refuse(line, reply string) error {
	l.client.noteRefusal(line, []string{reply})
	_, err := l.toClient([]byte(reply + "\r\n"))
	return err
}

// refuseMessage answers the end of a message that has another sender than Target.Sender.
func (l *link) refuseMessage(line string) error {
	if err := l.refuse(line, senderRefusal(l.server.Sender)); err != nil {
		return err
	}
	return wrongSender
}

// passMessage passes the data after the command DATA in line.
func (l *link) passMessage(line string) error {
	server := writerFunc(l.toServer)
	if l.server.Sender == "" {
		return copyMessage(server, l.client.r, l.beginWrite)
	}
	check := &headerCheck{sender: l.server.Sender}
	if err := copyMessage(check.filter(server), l.client.r, l.beginWrite); err != nil {
		return err
	}
	if check.verdict == otherSender {
		return l.refuseMessage(line)
	}
	return nil
}

// passChunk passes the command BDAT in line, with its data.
func (l *link) passChunk(line string, data chunk) error {
	server, check := writerFunc(l.toServer), l.chunks
	if check == nil || check.verdict != undecided {
		if _, err := io.WriteString(server, line+"\r\n"); err != nil {
			return err
		}
		_, err := io.CopyN(server, l.client.r, data.size)
		return err
	}

	// The data is read first, because the command may end the message by itself.
	head := make([]byte, min(data.size, maxHeader))
	if _, err := io.ReadFull(l.client.r, head); err != nil {
		return err
	}
	rest := data.size - int64(len(head))
	isFirst := len(check.head) == 0
	check.add(head, data.last && rest == 0)
	tooLateToRepair := check.verdict == repairable && !isFirst
	if check.verdict == otherSender || tooLateToRepair {
		if _, err := io.CopyN(io.Discard, l.client.r, rest); err != nil {
			return err
		}
		return l.refuseMessage(line)
	}
	if check.verdict == repairable {
		head = check.allowed
	}
	command := fmt.Sprint("BDAT ", int64(len(head))+rest)
	if data.last {
		command += " LAST"
	}
	if _, err := server.Write(append([]byte(command+"\r\n"), head...)); err != nil {
		return err
	}
	_, err := io.CopyN(server, l.client.r, rest)
	return err
}
