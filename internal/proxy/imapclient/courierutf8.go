package imapclient

import (
	"bytes"
	"mime"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/proxy/courier"
)

// EnableForNames returns the commands for Prepare without which the server cannot list all mailboxes.
// Unless UTF8=ACCEPT is enabled, Courier closes a connection that lists a name with an emoji.
//
// Envelopes and body structures stay 7-bit, as all clients can read them (RFC 6855 §3).
func (c *Conn) EnableForNames() []Command {
	if !c.caps.Has(imap.CapUTF8Accept) || !courier.IsGreeting(c.Greeting()) {
		return nil
	}
	c.encodesHeaders = true
	c.r.breaksInQuotes = true
	return []Command{&Enable{Caps: []imap.Cap{imap.CapUTF8Accept}}}
}

// quotedOrLiteral matches a quoted string, or the header of a literal.
var quotedOrLiteral = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\{[0-9]+\}\r\n`)

// encodeHeaders replaces the 8-bit text in the quoted strings of an ENVELOPE or BODYSTRUCTURE by
// encoded words (RFC 2047), as Courier does without UTF8=ACCEPT. Literals may be 8-bit.
func encodeHeaders(value []byte) []byte {
	if !has8Bit(value) {
		return value
	}
	var out []byte
	for {
		at := quotedOrLiteral.FindIndex(value)
		if at == nil {
			return append(out, value...)
		}
		token := value[at[0]:at[1]]
		end := at[1]
		if token[0] == '"' {
			out = append(out, value[:at[0]]...)
			out = append(out, encodeQuoted(token)...)
		} else {
			size, _ := strconv.Atoi(string(bytes.Trim(token, "{}\r\n")))
			end += min(size, len(value)-end)
			out = append(out, value[:end]...)
		}
		value = value[end:]
	}
}

func has8Bit(text []byte) bool {
	return slices.ContainsFunc(text, func(b byte) bool { return b >= utf8.RuneSelf })
}

var (
	// words8Bit matches consecutive words with 8-bit text. They are encoded together, since readers drop
	// the spaces between encoded words. The other words may be encoded already.
	words8Bit = regexp.MustCompile(`\S*[^\x00-\x7f]\S*(?:\s+\S*[^\x00-\x7f]\S*)*`)
	unquoter  = strings.NewReplacer(`\"`, `"`, `\\`, `\`)
)

// encodeQuoted encodes one quoted string. Like Courier, it drops octets that are not UTF-8.
func encodeQuoted(quoted []byte) string {
	text := strings.ToValidUTF8(string(quoted[1:len(quoted)-1]), "")
	text = words8Bit.ReplaceAllStringFunc(text, func(words string) string {
		return mime.BEncoding.Encode("utf-8", unquoter.Replace(words))
	})
	return `"` + text + `"`
}
