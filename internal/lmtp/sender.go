package lmtp

import (
	"bytes"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/format/message"
)

// sentAs has the identifiers of a message that appear in the logs of other servers.
type sentAs struct {
	messageID string // as in the header, with its angle brackets; empty: none
	queueID   string // of the MTA that sent the message here; empty: unknown
}

// maxLogged is the largest length of an identifier in the log, in bytes.
const maxLogged = 250

// fieldValue matches a line and the following ones that begin with a space or tab.
var fieldValue = lazy.Regexp(`^.*(\n[ \t].*)*`)

// readSentAs finds the identifiers in the header. start is the beginning of the message.
func readSentAs(start []byte) sentAs {
	value := func(field string) string { // value of the first field with this name
		lines := message.FilterHeader(start, []string{field}, false)
		_, text, _ := bytes.Cut(lines, []byte(":"))
		return string(bytes.TrimSpace(fieldValue().Find(text)))
	}
	id := value("Message-ID")
	return sentAs{messageID: id[:min(len(id), maxLogged)], queueID: queueID(value("Received"))}
}

// queueID returns the identifier in a Received field (RFC 5321 §4.4). In "by mx.example.org
// (Postfix) with ESMTPS id 4cZQ1n0xVbz1" this is "4cZQ1n0xVbz1". The first Received field is from
// the MTA that sent the message here, and the log of this MTA has the same identifier.
func queueID(received string) string {
	depth := 0
	clauses := strings.Map(func(r rune) rune { // without comments and the date
		switch {
		case r == '(':
			depth++
		case r == ')':
			depth--
		case depth <= 0:
			return r
		}
		return ' '
	}, received)
	clauses, _, _ = strings.Cut(clauses, ";")
	words := strings.Fields(clauses)
	for i := 0; i+1 < len(words); i++ {
		if strings.EqualFold(words[i], "id") {
			return words[i+1][:min(len(words[i+1]), maxLogged)]
		}
	}
	return ""
}
