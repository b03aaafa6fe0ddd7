package transfer

import (
	"cmp"
	"net/mail"
	"strconv"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
)

// An mboxMeta has data that mail programs store in the header of a message for their own use.
type mboxMeta struct {
	flags    []imap.Flag
	date     string // value of the Date field
	received string // value of the first Received field, which the last server has added
	internal bool   // not a message, but the record in which UW imapd and Dovecot keep UIDVALIDITY
	removed  bool   // deleted by the user, but still in the file
}

// statusFlags maps the letters in Status and X-Status to flags. UW imapd, mutt and Dovecot write
// these fields.
var statusFlags = map[rune]imap.Flag{
	'R': imap.FlagSeen, 'A': imap.FlagAnswered, 'F': imap.FlagFlagged, 'D': imap.FlagDeleted, 'T': imap.FlagDraft,
}

// mozillaFlags lists those bits of X-Mozilla-Status and X-Mozilla-Status2 that mean an IMAP flag.
var mozillaFlags = []struct {
	bit  uint64
	flag imap.Flag
}{
	{0x1, imap.FlagSeen}, {0x2, imap.FlagAnswered}, {0x4, imap.FlagFlagged}, {0x1000, imap.FlagForwarded},
	{0x800000, imap.FlagMDNSent},
}

const (
	// mozillaExpunged marks a message that was deleted in Thunderbird. The message stays in the
	// file until Thunderbird compacts the folder.
	mozillaExpunged = 0x8
	// Older versions of Thunderbird used numbered labels instead of keywords. The label's number
	// begins at the bit mozillaLabel.
	mozillaLabel, mozillaLabelMask = 25, 7
)

// A fieldPosition is the position of a header field in an mbox file. It helps to decide whether the
// field is part of the message, or was added by a mail program.
type fieldPosition struct {
	first  bool   // the field is in the first message of the file
	top    bool   // only fields of Thunderbird precede the field
	before string // name of the previous field
}

// mozillaTop reports whether the field is one of those that Thunderbird writes before all others.
func mozillaTop(name string) bool {
	return name == "x-account-key" || name == "x-uidl" || strings.HasPrefix(name, "x-mozilla-")
}

// byProgram reports whether a mail program has added the field. Such a field is not part of the
// message.
func (p fieldPosition) byProgram(name string) bool {
	switch name {
	case "status", "x-status", "x-keywords", "x-imapbase", "x-uid", "content-length",
		"x-mozilla-keys", "x-mozilla-status", "x-mozilla-status2":
		return true
	case "x-imap":
		return p.first
	case "lines":
		return p.before == "content-length" // written by mutt
	}
	return false
}

// take adds the data of one header field to m.
func (m *mboxMeta) take(name, value string, p fieldPosition) {
	switch name {
	case "status", "x-status":
		for _, c := range value {
			if f, ok := statusFlags[c]; ok {
				m.flags = append(m.flags, f)
			}
		}
	case "x-keywords", "x-mozilla-keys":
		m.flags = append(m.flags, keywordFlags(value)...)
	case "x-mozilla-status", "x-mozilla-status2":
		bits, err := strconv.ParseUint(value, 16, 32)
		if err != nil {
			return
		}
		m.flags = append(m.flags, flagsOfMozilla(bits)...)
		m.removed = m.removed || name == "x-mozilla-status" && p.top && bits&mozillaExpunged != 0
	case "x-imap":
		m.internal = m.internal || p.first
	case "x-gmail-labels":
		m.flags = append(m.flags, gmailFlags(value)...)
	case "date":
		m.date = value
	case "received":
		m.received = cmp.Or(m.received, value)
	}
}

// sent returns the date in the Date field, or else the date of arrival. It is zero if the header has
// neither.
func (m *mboxMeta) sent() time.Time {
	if date, err := mail.ParseDate(m.date); err == nil {
		return date
	}
	return m.arrived()
}

// arrived returns the date in the first Received field, or zero.
func (m *mboxMeta) arrived() time.Time {
	date, _ := mail.ParseDate(m.received[strings.LastIndexByte(m.received, ';')+1:]) // zero after an error
	return date
}

// keywordFlags returns those words of a text that are valid flags.
func keywordFlags(text string) (flags []imap.Flag) {
	for word := range strings.FieldsSeq(text) {
		if validKeyword(word) {
			flags = append(flags, imap.Flag(word))
		}
	}
	return flags
}

// flagsOfMozilla converts Thunderbird's status bits to flags.
func flagsOfMozilla(bits uint64) (flags []imap.Flag) {
	for _, f := range mozillaFlags {
		if bits&f.bit != 0 {
			flags = append(flags, f.flag)
		}
	}
	if label := bits >> mozillaLabel & mozillaLabelMask; label >= 1 && label <= 5 {
		flags = append(flags, imap.Flag("$label"+strconv.FormatUint(label, 10)))
	}
	return flags
}
