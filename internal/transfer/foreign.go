package transfer

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A foreignError is the error for a file whose format is known, but is neither an mbox file nor a
// message.
type foreignError struct {
	cause string
	mail  bool // the file may contain mail
}

func (e *foreignError) Error() string { return e.cause }

// mailIn returns the error for a format that may contain mail.
func mailIn(cause string) *foreignError { return &foreignError{cause: cause, mail: true} }

// noMailIn returns the error for a format without mail.
func noMailIn(cause string) *foreignError { return &foreignError{cause: cause} }

var (
	errProcmailLog = noMailIn("a log of procmail, not an mbox file")
	errDbox        = mailIn("Dovecot's dbox format, which only Dovecot can read: " +
		"import the account from the running server with --from")
)

// The beginnings of files.
const (
	outlookMagic = "!BDN" // .pst
	zipMagic     = "PK\x03\x04"
	officeMagic  = "\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"
)

const utf16Cause = "UTF-16 text, as PowerShell writes it: convert it with iconv -f UTF-16 -t UTF-8"

// foreignFormats lists formats that people mistake for mbox files, and others that are common
// beside mail. The first match counts.
var foreignFormats = []struct {
	magic     string // beginning of the file
	extension string // of the file's name; empty: any
	err       *foreignError
}{
	{zipMagic, ".olm", mailIn("archive of Outlook for Mac: export its folders as .mbox files " +
		"by dragging them from Outlook to the Finder, or import from the server with --from")},
	{zipMagic, "", mailIn("ZIP archive: unpack it first")},
	{outlookMagic, "", mailIn("Outlook data file: convert it to mbox files with readpst first")},
	{officeMagic, ".msg", mailIn("message of Outlook (.msg): convert it to an .eml file with msgconvert first")},
	{officeMagic, "", noMailIn("a document of Microsoft Office")},
	{"\xcf\xad\x12\xfe", "", mailIn("folder of Outlook Express (.dbx): convert it to .eml files with undbx first")},
	{"*mbx*\r\n", "", mailIn("the mbx format of UW imapd: convert it to an mbox file with its program mailutil first")},
	{"\xfe\xff", "", mailIn(utf16Cause)},
	{"\xff\xfe", "", mailIn(utf16Cause)},
	{"F\x00r\x00o\x00m", "", mailIn("UTF-16 text: convert it with iconv -f UTF-16LE -t UTF-8")},
	{"\x00F\x00r\x00o\x00m", "", mailIn("UTF-16 text: convert it with iconv -f UTF-16BE -t UTF-8")},
	{"%PDF-", "", noMailIn("a PDF document")},
	{"BEGIN:VCARD", "", noMailIn("contacts, not mail")},
	{"BEGIN:VCALENDAR", "", noMailIn("a calendar, not mail")},
}

// mediaTypes are the top-level MIME types of files that cannot contain mail.
var mediaTypes = []string{"image", "audio", "video", "font"}

// foreignFormat recognises a foreign format by the name and the beginning of a file. It returns nil
// for other files.
func foreignFormat(name string, head []byte) *foreignError {
	text := bytes.TrimLeft(bytes.TrimPrefix(head, []byte("\xef\xbb\xbf")), "\r\n ")
	for _, f := range foreignFormats {
		hasMagic := bytes.HasPrefix(head, []byte(f.magic)) || hasPrefixFold(text, f.magic)
		if hasMagic && hasSuffixFold(name, f.extension) {
			return f.err
		}
	}
	if isDboxFile(head) {
		return errDbox
	}
	kind, _, _ := strings.Cut(http.DetectContentType(head), "/")
	binary := bytes.IndexByte(head, 0) >= 0
	if binary && slices.Contains(mediaTypes, kind) {
		return noMailIn(kind + ", not mail")
	}
	return nil
}

func hasPrefixFold(b []byte, prefix string) bool {
	return len(b) >= len(prefix) && strings.EqualFold(string(b[:len(prefix)]), prefix)
}

// isDboxFile reports whether a file of Dovecot's dbox format begins with head: a line such as
// "2 M1e C5e130000", and then a message.
func isDboxFile(head []byte) bool {
	line, rest, _ := bytes.Cut(head, []byte("\n"))
	return bytes.HasPrefix(line, []byte("2 ")) && bytes.HasPrefix(rest, []byte("\x01\x02"))
}

// isDbox reports whether a directory has the messages of a dbox, in one of its forms: a file for each
// message, or files with many messages and an index of them.
func isDbox(path string) bool {
	if _, err := os.Stat(filepath.Join(path, "dovecot.map.index")); err == nil {
		return true
	}
	messages, _ := filepath.Glob(filepath.Join(path, "u.[0-9]*")) // fails only for invalid patterns
	return filepath.Base(path) == "dbox-Mails" && len(messages) > 0
}
