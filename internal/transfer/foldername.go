package transfer

import (
	"encoding/hex"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/unicode/norm"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/mailbox"
)

// formerDot is the code for a "." in the name of a folder, in exports of the first release. Dovecot
// cannot open such folders.
const formerDot = "&AC4-"

// escapes decodes characters that cannot be part of a folder's name in a Maildir++. The codes are
// those of Dovecot's listescape plugin. Without this plugin, Dovecot shows the codes.
var escapes = strings.NewReplacer(`\2e`, ".", `\2E`, ".", `\5c`, `\`, `\5C`, `\`, `\2f`, "/", `\2F`, "/", `\7e`, "~", `\7E`, "~")

// folderToName converts the name of a Maildir++ folder, without its first dot, to the name of a
// mailbox. It replaces characters that are invalid in mailbox names by "_".
func folderToName(folder string) string {
	levels := strings.Split(folder, ".")
	for i, level := range levels {
		parts := strings.Split(level, formerDot)
		for j, part := range parts {
			parts[j] = decodeLevel(part)
		}
		levels[i] = SafeLevel(escapes.Replace(strings.Join(parts, ".")))
	}
	return mailbox.CanonicalName(strings.Join(levels, mailbox.Delimiter))
}

// decodeLevel decodes modified UTF-7. Other names come from mail programs: in UTF-8, in which macOS
// separates letters and accents, or on old systems in windows-1252.
func decodeLevel(level string) string {
	if decoded, ok := imapwire.DecodeUTF7(level); ok {
		return decoded
	}
	if !utf8.ValidString(level) {
		level, _ = charmap.Windows1252.NewDecoder().String(level) // never fails
	}
	return norm.NFC.String(level)
}

// SafeLevel returns a valid level of a mailbox name. It replaces invalid characters by "_".
func SafeLevel(level string) string {
	if level == "" {
		return "_"
	}
	level = strings.ToValidUTF8(level, "_")
	return strings.Map(func(r rune) rune {
		if string(r) == mailbox.Delimiter || mailbox.CheckName(string(r)) != nil {
			return '_'
		}
		return r
	}, level)
}

// evolutionFile is a file that Evolution creates in Maildirs in which it escapes the names of
// folders.
const evolutionFile = "..maildir++"

var evolutionEscape = lazy.Regexp("_[0-9A-Fa-f]{2}")

// evolutionToName converts the name of a folder in Evolution's Maildir, without its first dot, to
// the name of a mailbox. "_2E" is a dot. An empty first level means INBOX.
func evolutionToName(folder string) string {
	levels := strings.Split(folder, ".")
	for i, level := range levels {
		levels[i] = SafeLevel(evolutionEscape().ReplaceAllStringFunc(level, func(code string) string {
			b, _ := hex.DecodeString(code[1:]) // the digits are valid
			return string(b)
		}))
	}
	if strings.HasPrefix(folder, ".") {
		levels[0] = mailbox.Inbox
	}
	return mailbox.CanonicalName(strings.Join(levels, mailbox.Delimiter))
}

// nameToFolder does the opposite of folderToName. The result begins with a dot. For INBOX it is "".
func nameToFolder(name string) string {
	if name == mailbox.Inbox {
		return ""
	}
	var b strings.Builder
	for level := range strings.SplitSeq(name, mailbox.Delimiter) {
		b.WriteByte('.')
		text := string(imapwire.AppendUTF7(nil, level))
		for i, c := range []byte(text) {
			switch {
			case c == '.':
				b.WriteString(`\2e`)
			case c == '\\' && beginsWithEscape(text[i:]):
				b.WriteString(`\5c`)
			default:
				b.WriteByte(c)
			}
		}
	}
	return b.String()
}

// beginsWithEscape reports whether folderToName would decode the beginning of text.
func beginsWithEscape(text string) bool {
	code := text[:min(len(text), len(`\2e`))]
	return escapes.Replace(code) != code
}

// below returns the new name of a mailbox that is moved below the mailbox into. INBOX gets that
// name itself. If into is empty or INBOX, the name does not change.
func below(into, name string) string {
	switch {
	case into == "" || into == mailbox.Inbox:
		return name
	case name == mailbox.Inbox:
		return into
	}
	return into + mailbox.Delimiter + name
}

// levelsToName joins the names of nested folders to the name of a mailbox. If levels is empty, this
// is INBOX.
func levelsToName(levels []string) string {
	if len(levels) == 0 {
		return mailbox.Inbox
	}
	safe := make([]string, len(levels))
	for i, level := range levels {
		safe[i] = SafeLevel(decodeLevel(level))
	}
	return mailbox.CanonicalName(strings.Join(safe, mailbox.Delimiter))
}
