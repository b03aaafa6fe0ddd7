package tracing

import (
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// A Line is one line of a trace. Its JSON is the output of "imapd trace --json", and is also sent
// between nodes.
type Line struct {
	Time time.Time `json:"time"` // by the clock of Node
	Node string    `json:"node,omitempty"`
	Kind Kind      `json:"kind"`
	// Connection names a connection on its node while it is traced, such as client-3 or server-4.
	Connection string `json:"connection,omitempty"`
	// Session is the ID of a client's login, as in the log. On a connection to a server it names
	// the client whose command is running.
	Session  string   `json:"session,omitempty"`
	Protocol Protocol `json:"protocol,omitempty"`
	Text     string   `json:"text"`
	Content  bool     `json:"content,omitempty"` // Text is part of a literal or message
	Memory   bool     `json:"memory,omitempty"`  // the user's server was not asked for this response
	Dropped  uint64   `json:"dropped,omitempty"` // number of lines, for the kind Dropped

	brief string // see verdict
}

// Mark returns the sign for the line in a trace for people.
func (l *Line) Mark() string {
	switch {
	case l.Kind == Command:
		return ">"
	case l.Memory:
		return "<m"
	case l.Kind == Response:
		return "<"
	}
	return "*"
}

// A Kind says what a Line reports.
type Kind string

// The kinds of lines about a connection.
const (
	Command  Kind = "command"  // from a client to Starling, or from Starling to a server
	Response Kind = "response" // the other direction
	Event    Kind = "event"    // such as a login, or the end of the connection
)

// The kinds of lines about a node.
const (
	Started    Kind = "started"    // the node traces from now on
	Dropped    Kind = "dropped"    // lines are missing here
	Unanswered Kind = "unanswered" // the node does not trace
)

// A Protocol has the name that the log uses.
type Protocol string

// The protocols that can be traced.
const (
	IMAP        Protocol = "imap"
	POP3        Protocol = "pop3"
	ManageSieve Protocol = "managesieve"
	Submission  Protocol = "submission"
	LMTP        Protocol = "lmtp"
)

// lineOverhead is about the memory of a Line without its text, in bytes.
const lineOverhead = 160

func (l *Line) size() int { return lineOverhead + len(l.Text) }

// Printable replaces all characters that could control a terminal or reorder its text, and invalid
// UTF-8, by escapes such as \x1b and \u202e. Applying it twice changes nothing more.
func Printable(text string) string {
	var out strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		invalid := r == utf8.RuneError && size == 1
		switch {
		case unicode.IsPrint(r) && !invalid:
			out.WriteString(text[:size])
		case size == 1:
			fmt.Fprintf(&out, `\x%02x`, text[0])
		case r <= 0xffff:
			fmt.Fprintf(&out, `\u%04x`, r)
		default:
			fmt.Fprintf(&out, `\U%08x`, r)
		}
		text = text[size:]
	}
	return out.String()
}

// A queue holds lines up to a total size. When it is full it drops all lines until it is emptied,
// so that the missing lines are in one place: after the others.
type queue struct {
	lines   []Line
	size    int
	dropped uint64
}

// queueSize limits a queue, in bytes. A poll empties it, so a node can trace some 20 MB a second.
// Even with an escape for each byte, the lines fit into one reply between nodes.
const queueSize = 2 << 20

func (q *queue) add(l Line) {
	if q.dropped > 0 || q.size+l.size() > queueSize {
		q.dropped++
		return
	}
	q.lines = append(q.lines, l)
	q.size += l.size()
}

func (q *queue) take() (lines []Line, dropped uint64) {
	lines, dropped = q.lines, q.dropped
	*q = queue{}
	return lines, dropped
}
