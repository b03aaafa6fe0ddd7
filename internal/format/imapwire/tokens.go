package imapwire

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// maxFlags limits a flag list.
const maxFlags = 256

// flag reads a system flag or a keyword. System flags are returned in the spelling of RFC 9051
// §2.3.2, regardless of their letter case. \Recent and unknown flags with a backslash are
// returned too; the caller decides whether to accept them.
func (d *Decoder) flag() imap.Flag {
	start := d.pos
	d.accept('\\')
	name := d.take(isAtomChar)
	d.countString(len(name))
	if len(name) == 0 {
		d.syntax("expected a flag")
		return ""
	}
	return systemFlag(string(d.seg[start:d.pos]))
}

// systemFlag returns the standard spelling of a system flag. Other names stay as they are.
func systemFlag(name string) imap.Flag {
	return spelling(name, imap.FlagSeen, imap.FlagAnswered, imap.FlagFlagged, imap.FlagDeleted, imap.FlagDraft, FlagRecent)
}

// spelling returns the known name that differs from name only in letter case, or else name itself.
func spelling[T ~string](name string, known ...T) T {
	for _, k := range known {
		if strings.EqualFold(string(k), name) {
			return k
		}
	}
	return T(name)
}

// FlagRecent is \Recent, which exists only in IMAP4rev1 (RFC 3501 §2.3.2).
const FlagRecent imap.Flag = "\\Recent"

// flagList reads a list of flags in parentheses, which may be empty.
func (d *Decoder) flagList() (flags []imap.Flag) {
	d.list(true, func() { d.addFlag(&flags) })
	return flags
}

func (d *Decoder) addFlag(flags *[]imap.Flag) {
	d.needRoom(len(*flags), maxFlags, "flags")
	*flags = append(*flags, d.flag())
}

// The character classes of RFC 9051 §9.

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func isAtomChar(c byte) bool { return isAStringChar(c) && c != ']' }

func isAStringChar(c byte) bool {
	switch c {
	case '(', ')', '{', '%', '*', '"', '\\':
		return false
	}
	return c > ' ' && c < 0x7f
}

// isBareChar accepts all characters of a string without quotes: those that neither end an argument
// nor begin a literal. They include list-char, the alphabet of mailbox patterns.
func isBareChar(c byte) bool { return isAStringChar(c) || c == '%' || c == '*' || c == '\\' }

// date reads a date without time, such as 1-Feb-2024, quoted or not. The
// result is midnight UTC (RFC 9051 §9, date).
func (d *Decoder) date() time.Time {
	t, err := time.Parse("2-Jan-2006", strings.TrimSpace(d.astring()))
	if err != nil {
		d.syntax("malformed date: expected the form 1-Feb-2024")
	}
	return t
}

// dateTime reads a quoted date with time and zone, such as " 1-Feb-2024 10:00:00 +0100" (RFC 9051
// §9, date-time). The day may have one digit without a space before it, as iOS Mail and Outlook
// send it. If the zone is missing or given as a name, the time is UTC, as in Dovecot.
func (d *Decoder) dateTime() time.Time {
	s := strings.TrimSpace(d.string())
	s = strings.Replace(s, ":60 ", ":59 ", 1) // a leap second, which package time cannot represent
	for _, zone := range [...]string{" -0700", " -07:00", " -07", " MST", " Z", ""} {
		if t, err := time.ParseInLocation("2-Jan-2006 15:04:05"+zone, s, time.UTC); err == nil {
			return t
		}
	}
	d.syntax("malformed date-time")
	return time.Time{}
}

// number64 reads a number from 0 to 2^63-1 (RFC 9051 §9, number64).
func (d *Decoder) number64() int64 {
	digits := d.take(isDigit)
	if len(digits) == 0 {
		d.syntax("expected a number")
	}
	n, err := strconv.ParseInt(string(digits), 10, 64)
	if err != nil {
		d.syntax("number is too large")
		return 0
	}
	return n
}

// number reads a number from 0 to 2^32-1.
func (d *Decoder) number() uint32 {
	n := d.number64()
	if n > math.MaxUint32 {
		d.syntax("number is too large")
	}
	return uint32(n)
}

// nzNumber reads a number from 1 to 2^32-1.
func (d *Decoder) nzNumber() uint32 {
	n := d.number()
	if n == 0 {
		d.syntax("number must not be 0")
	}
	return n
}

// modSeq reads a mod-sequence from 1 to 2^63-1; if zero is set, 0 is valid too (RFC 7162 §7,
// mod-sequence-value and mod-sequence-valzer).
func (d *Decoder) modSeq(zero bool) uint64 {
	n := d.number64()
	if n == 0 && !zero {
		d.syntax("mod-sequence must not be 0")
	}
	return uint64(n)
}

// maxObjectID is the length of the longest object identifier (RFC 8474 §7).
const maxObjectID = 255

// objectID reads an object identifier (RFC 8474 §7). Upper and lower case are different.
func (d *Decoder) objectID() string {
	id := d.astring()
	if len(id) > maxObjectID || !objectIDForm().MatchString(id) {
		d.syntax("not an object identifier")
	}
	return id
}

var objectIDForm = lazy.Regexp(`^[A-Za-z0-9_-]+$`)

// MailboxID appends a whole OK [MAILBOXID (id)] (RFC 8474 §4.1, §4.2).
func (e *Encoder) MailboxID(tag, id, text string) {
	e.Begin(tag, "OK")
	e.Raw("[MAILBOXID (" + id + ")] ")
	e.Text(text)
}

// mailbox reads a mailbox name and returns it in UTF-8. Unless d.UTF8 is set, the client writes
// modified UTF-7 (RFC 3501 §5.1.3). INBOX is always returned in upper case (RFC 9051 §5.1).
//
// A name that is valid in neither encoding is returned as invalid UTF-8. No mailbox has such a
// name, so each command treats it like a mailbox that does not exist.
func (d *Decoder) mailbox() string {
	name, ok := DecodeMailbox(d.astring(), d.UTF8)
	if !ok {
		name += "\xff"
	}
	d.namesInbox = name == "INBOX"
	return ExchangeSeparator(name, d.Delimiter)
}

// NamesInbox reports whether the last mailbox that was read of the current command is INBOX.
func (d *Decoder) NamesInbox() bool { return d.namesInbox }

// spMailbox reads a space and a mailbox name.
func (d *Decoder) spMailbox() string {
	d.sp()
	return d.mailbox()
}

// DecodeMailbox returns the name of the mailbox that a client calls s, in UTF-8. It returns s and
// false if s has no valid encoding. inUTF8 means the same as the field UTF8 of [Decoder].
func DecodeMailbox(s string, inUTF8 bool) (string, bool) {
	if strings.EqualFold(s, "INBOX") {
		return "INBOX", true
	}
	if inUTF8 {
		return s, true
	}
	if name, ok := DecodeUTF7(s); ok {
		return name, true
	}
	// go-imap's client writes UTF-8 if IMAP4rev2 is offered, even if it is not enabled. Such a name
	// has only one meaning, unless it contains "&".
	return s, utf8.ValidString(s) && !strings.Contains(s, "&")
}
