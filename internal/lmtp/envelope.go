package lmtp

import (
	"bufio"
	"bytes"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// Dovecot accepts addresses without a domain, as RFC 5321 §4.1.1.3 requires for <Postmaster>, and
// senders with an empty local part. go-smtp refuses them permanently, so it sees placeholders.
const (
	placeholderDomain    = "@unqualified.invalid"
	placeholderLocalPart = "empty-local-part.invalid"
)

var (
	envelopeCommand = lazy.Regexp(`(?i)^(MAIL |RCPT |NOOP\s)`)
	// pathCommand captures the verb, the path without its source route, and the parameters.
	pathCommand = lazy.Regexp(`(?i)^(MAIL FROM|RCPT TO): *<` + sourceRoute + `(` + lenientPath + `)>(.*)\n`)
	// backendParameter matches the parameters of RCPT that are passed on. Dovecot accepts ORCPT without
	// announcing DSN. go-smtp would announce it, and MTAs would then expect notifications. IGNOREQUOTA is Cyrus's.
	backendParameter = lazy.Regexp(`(?i)^(ORCPT=[^\x00- \x7f]+|IGNOREQUOTA)$`)
)

const (
	sourceRoute = `(?:@[^\s<>":]*:)?`
	// lenientPath allows any text in which spaces and closing brackets are quoted or escaped.
	lenientPath = `(?:"(?:[^"\\]|\\.)*"|\\.|[^\s>])*`
)

// arguments are the parts of MAIL or RCPT that only another server needs.
type arguments struct {
	path       string // as the client has written it, without brackets and source route; empty: unknown
	parameters []string
}

// readEnvelopeLine reads a line that is known to be no part of a message.
func (c *conn) readEnvelopeLine() ([]byte, error) {
	line, err := c.in.ReadSlice('\n')
	if err != nil && err != bufio.ErrBufferFull {
		return nil, err
	}
	c.inEnvelope.Store(err == nil && envelopeCommand().Match(line))
	return line, nil
}

// adaptCommand rewrites MAIL or RCPT for go-smtp, which refuses many forms that Dovecot or Cyrus accept.
func adaptCommand(line []byte) ([]byte, arguments) {
	match := pathCommand().FindStringSubmatch(string(line))
	if match == nil {
		return line, arguments{}
	}
	verb := strings.ToUpper(match[1])
	isSender := verb == "MAIL FROM"
	original := arguments{path: match[2]}
	command := verb + ":<" + strictPath(unquote(original.path), isSender) + ">"
	for parameter := range strings.FieldsFuncSeq(match[3], isSeparator) {
		switch {
		case isSender && strings.HasPrefix(strings.ToUpper(parameter), "AUTH="): // unused, so any value will do
		case !isSender && backendParameter().MatchString(parameter):
			original.parameters = append(original.parameters, parameter)
		default:
			command += " " + parameter
		}
	}
	return []byte(command + "\r\n"), original
}

func isSeparator(r rune) bool { return r == ' ' || r == '\r' }

// strictPath formats an address with the quotes and placeholders that go-smtp needs.
func strictPath(address string, isSender bool) string {
	local, domain := splitAddress(address)
	switch {
	case address == "":
		return ""
	case domain == "" || domain == "@":
		domain = placeholderDomain
	case strings.ContainsAny(domain, " \t>"): // the @ was within quotes
		local = address
		domain = placeholderDomain
	}
	if local == "" && isSender {
		local = placeholderLocalPart
	}
	return quote(local) + domain
}

// unqualifyReply removes the placeholders from a reply.
func unqualifyReply(reply []byte) []byte {
	reply = bytes.ReplaceAll(reply, []byte(placeholderLocalPart), []byte(`""`))
	return bytes.ReplaceAll(reply, []byte(placeholderDomain), nil)
}

// qualify returns a recipient as go-smtp knows it.
func qualify(address string) string {
	if strings.Contains(address, "@") {
		return address
	}
	return address + placeholderDomain
}

// unqualify returns an address of go-smtp as the client has sent it.
func unqualify(address string) string {
	if local := strings.TrimSuffix(address, placeholderDomain); !strings.Contains(local, "@") {
		return local
	}
	return address
}

// senderOf returns the reverse-path of go-smtp as the client has sent it, without quotes.
func senderOf(address string) string {
	if domain, isEmpty := strings.CutPrefix(address, placeholderLocalPart+"@"); isEmpty {
		return unqualify("@" + domain)
	}
	return unqualify(address)
}
