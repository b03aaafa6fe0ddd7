package passthrough

import (
	"io"
	"mime"
	"net/mail"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// originatorFields name the sender of a message.
var originatorFields = []string{"from", "sender", "resent-from", "resent-sender"}

var (
	// headerField matches an unfolded field. The server may read other lines differently: for example,
	// it removes a leading dot, and may end a line at a bare CR or LF.
	headerField = lazy.Regexp(`^([[:alnum:]][!-9;-~]*):([^\r\n\x00]*)$`)
	// fieldLike matches a line that may be meant as a field.
	fieldLike = lazy.Regexp(`^[^ :]+ *:`)
)

var unfolder = strings.NewReplacer("\r\n ", " ", "\r\n\t", " ")

// repairHeader returns a header that every server reads as being from sender, or false if it names
// anybody else as its originator. Devices write malformed headers, and a server that finds no valid
// From would name the account that has logged in. So it adds a missing From, quotes malformed
// display names, and adds a missing empty line before the body.
func repairHeader(header, sender string) (repaired string, ok bool) {
	const byteOrderMark = "\ufeff"
	var out strings.Builder
	hasFrom := false
	for rest := strings.TrimPrefix(header, byteOrderMark); rest != ""; {
		folded := firstField(rest)
		line := unfolder.Replace(strings.TrimSuffix(folded, "\r\n"))
		field := headerField().FindStringSubmatch(line)
		if field == nil && fieldLike().MatchString(line) {
			return "", false
		}
		if field == nil { // the body begins without an empty line
			out.WriteString("\r\n" + rest)
			break
		}
		rest = rest[len(folded):]

		name, value := strings.ToLower(field[1]), field[2]
		if slices.Contains(originatorFields, name) && !isAddress(value, sender) {
			address, isOwn := repairAddress(value, sender)
			if !isOwn {
				return "", false
			}
			folded = field[1] + ": " + address + "\r\n"
		}
		out.WriteString(folded)
		hasFrom = hasFrom || name == "from"
	}
	if !hasFrom {
		return "From: <" + sender + ">\r\n" + out.String(), true
	}
	return out.String(), true
}

// firstField returns the first line of a header, with its continuation lines and its line end.
func firstField(header string) string {
	end := 0
	for {
		length := strings.Index(header[end:], "\r\n")
		if length < 0 {
			return header
		}
		end += length + len("\r\n")
		if end == len(header) || header[end] != ' ' && header[end] != '\t' {
			return header[:end]
		}
	}
}

var nameQuoter = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// repairAddress returns the address of sender with the display name in a malformed value. It returns
// false if the value may have another address.
func repairAddress(value, sender string) (address string, ok bool) {
	name := value
	if parts := nameAndAddress().FindStringSubmatch(value); parts != nil && strings.EqualFold(parts[2], sender) {
		name = parts[1]
	}
	if strings.ContainsAny(name, "@<>") {
		return "", false
	}
	name = strings.TrimSpace(name)
	if name == "" {
		return "<" + sender + ">", true
	}
	return `"` + nameQuoter.Replace(name) + `" <` + sender + ">", true
}

// Devices do not quote names such as "Scanner [2F]". That is harmless unless a name has addressSyntax,
// by which a server might find a second address in it.
var nameAndAddress = lazy.Regexp(`^([^<>]*)<([^<>]+)>\s*$`)

const addressSyntax = `@,;:"()\`

// isAddress reports whether the value of a field is this one address, with any display name.
func isAddress(value, address string) bool {
	if parts := nameAndAddress().FindStringSubmatch(value); parts != nil && strings.EqualFold(parts[2], address) {
		name := strings.TrimSpace(parts[1])
		if strings.EqualFold(name, address) || !strings.ContainsAny(name, addressSyntax) {
			return true
		}
	}
	anyCharset := func(_ string, text io.Reader) (io.Reader, error) { return text, nil }
	parser := mail.AddressParser{WordDecoder: &mime.WordDecoder{CharsetReader: anyCharset}}
	found, err := parser.Parse(strings.ToValidUTF8(value, "x")) // devices write names in Latin-1
	return err == nil && strings.EqualFold(found.Address, address)
}
