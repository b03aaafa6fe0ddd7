package autoreply

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"mime/quotedprintable"
	"net/mail"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// The longest texts, in characters. They keep lines below 998 bytes (RFC 5322 §2.1.1).
const (
	maxSubject      = 200
	maxName         = 60
	maxAddress      = 254 // RFC 5321 §4.5.3.1.3
	maxContentField = 220
)

// fold separates the parts of a field's value with a line break.
const fold = "\r\n "

// A writer builds a message.
type writer struct{ bytes.Buffer }

func (w *writer) field(name, value string) { w.WriteString(name + ": " + value + "\r\n") }

// begin writes the fields that all automatic mail has.
func (w *writer) begin(d Delivery, from *mail.Address) {
	w.field("Date", d.Now.Format(time.RFC1123Z))
	w.field("Message-ID", "<"+rand.Text()+"@"+d.Hostname+">")
	w.field("From", from.String())
	w.field("Precedence", "bulk")
	w.field("X-Auto-Response-Suppress", "All")
	w.field("MIME-Version", "1.0")
}

// addresses writes those that package sieve has checked and quoted, or nothing for an empty list.
func (w *writer) addresses(name string, list []string) {
	if len(list) > 0 {
		w.field(name, "<"+strings.Join(list, ">,"+fold+"<")+">")
	}
}

// subject encodes its text if that is not ASCII (RFC 2047). Unlike package mime, it also does so for text that
// looks like an encoded word, which the reader would otherwise decode.
func (w *writer) subject(text string) {
	text = oneLine(text, maxSubject)
	isASCII := utf8.RuneCountInString(text) == len(text)
	if isASCII && !strings.Contains(text, "=?") {
		w.field("Subject", text)
		return
	}
	const maxWord = 39 // bytes; the first line then has at most 76 characters
	var words []string
	for text != "" {
		end := min(len(text), maxWord)
		for end < len(text) && !utf8.RuneStart(text[end]) {
			end--
		}
		words = append(words, "=?utf-8?b?"+base64.StdEncoding.EncodeToString([]byte(text[:end]))+"?=")
		text = text[end:]
	}
	w.field("Subject", strings.Join(words, fold))
}

// finish writes the body, and returns the message. If isMIME is set, text has a header of its own
// (RFC 5230 §4.4). Without a valid one it is plain text.
func (w *writer) finish(text string, isMIME bool) []byte {
	text = withoutControls(text)
	if isMIME {
		entity, err := mail.ReadMessage(strings.NewReader(text))
		if err == nil {
			w.entity(entity)
			return w.Bytes()
		}
	}
	w.field("Content-Type", "text/plain; charset=utf-8")
	w.field("Content-Transfer-Encoding", "quoted-printable")
	w.WriteString("\r\n")
	body := quotedprintable.NewWriter(w)
	io.WriteString(body, text) // a Buffer has no errors
	body.Close()
	return w.Bytes()
}

// entity writes the body of a MIME entity, and the fields that describe it.
func (w *writer) entity(entity *mail.Message) {
	for _, name := range slices.Sorted(maps.Keys(entity.Header)) {
		if strings.HasPrefix(name, "Content-") && !strings.ContainsAny(name, " \t") {
			w.field(name, oneLine(entity.Header.Get(name), maxContentField))
		}
	}
	w.WriteString("\r\n")
	w.ReadFrom(entity.Body) // a string has no errors
}

// withoutControls keeps only tabs and line ends, which become CRLF.
func withoutControls(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\t' && r != '\n' {
			return -1
		}
		return r
	}, text)
	return strings.ReplaceAll(text, "\n", "\r\n")
}

// oneLine returns at most limit characters of valid UTF-8. Runs of spaces and control characters become one space.
func oneLine(text string, limit int) string {
	isBreak := func(r rune) bool { return r == ' ' || unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp) }
	words := strings.FieldsFunc(strings.ToValidUTF8(text, "\uFFFD"), isBreak)
	return fmt.Sprintf("%.*s", limit, strings.Join(words, " "))
}
