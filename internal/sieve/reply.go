package sieve

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net/mail"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/starling-mail/starling/internal/format/message"
)

var (
	robot     = regexp.MustCompile(`(?i)^(mailer-daemon|listserv|majordomo|owner-.*|.*-request|.*-bounces(\+.*)?|no-?reply|do-?not-?reply)@`)
	messageID = regexp.MustCompile(`<[!-;=?-~]{1,250}>`)
	automatic = map[string]*regexp.Regexp{
		"Auto-Submitted":           regexp.MustCompile(`(?i)^(?:[^n]|n[^o]|no\w)`),
		"Precedence":               regexp.MustCompile(`(?i)^(bulk|list|junk)`),
		"X-Auto-Response-Suppress": regexp.MustCompile(`(?i)\b(all|oof)\b`),
	}
)

// Reply returns the reply to a mail, or the reason why there is none (RFC 5230 §4.5, RFC 3834 §2). own has the
// addresses of the account.
func (v *Vacation) Reply(header []byte, sender string, own []string, host string) ([]byte, error) {
	has := func(list []string, a string) bool {
		return slices.ContainsFunc(list, func(b string) bool { return strings.EqualFold(a, b) })
	}
	known := slices.Concat(own, v.Addresses)
	if sender == "" || robot.MatchString(sender) || has(known, sender) {
		return nil, errors.New("the sender is a program, or the user")
	}
	for _, name := range strings.Fields("Id Owner Subscribe Post Unsubscribe Help Archive") {
		if message.FieldValues(header, "List-"+name) != nil {
			return nil, errors.New("the mail is from a list")
		}
	}
	for name, pattern := range automatic {
		if slices.ContainsFunc(message.FieldValues(header, name), pattern.MatchString) {
			return nil, errors.New("the mail has " + name)
		}
	}
	addressed := ""
	for _, name := range strings.Fields("To Cc Bcc Resent-To Resent-Cc Resent-Bcc") {
		for _, a := range message.ParseAddresses(strings.Join(message.FieldValues(header, name), ",")) {
			if address := string(a.Mailbox) + "@" + string(a.Host); has(known, address) {
				addressed = cmp.Or(addressed, address)
			}
		}
	}
	if addressed == "" {
		return nil, errors.New("the header does not name the user")
	}
	from := &mail.Address{Address: own[0]}
	if has(own, addressed) {
		from.Address = addressed
	}
	if wanted, err := mail.ParseAddress(v.From); err == nil {
		from.Name = oneLine(wanted.Name)
		if has(own, wanted.Address) {
			from.Address = wanted.Address
		}
	}
	first := func(name string) string { return append(message.FieldValues(header, name), "")[0] }
	subject := oneLine(cmp.Or(v.Subject, "Auto: "+message.DecodeHeader(first("Subject"))))
	var b bytes.Buffer
	fmt.Fprintf(&b, "From: %s\r\nTo: %s\r\nSubject: %s\r\nDate: %s\r\nMessage-ID: <%s@%s>\r\n", from, &mail.Address{Address: sender},
		strings.ReplaceAll(mime.QEncoding.Encode("utf-8", subject), "?= =?", "?=\r\n =?"), time.Now().Format(time.RFC1123Z), rand.Text(), host)
	if id := messageID.FindString(first("Message-ID")); id != "" {
		references := append(messageID.FindAllString(first("References"), 20), id)
		fmt.Fprintf(&b, "In-Reply-To: %s\r\nReferences: %s\r\n", id, strings.Join(references, "\r\n "))
	}
	b.WriteString("Auto-Submitted: auto-replied\r\nPrecedence: bulk\r\nX-Auto-Response-Suppress: All\r\nMIME-Version: 1.0\r\n")
	if entity, err := mail.ReadMessage(strings.NewReader(v.Text)); v.MIME && err == nil {
		for name, values := range entity.Header {
			if strings.HasPrefix(name, "Content-") {
				fmt.Fprintf(&b, "%s: %s\r\n", name, oneLine(values[0]))
			}
		}
		b.WriteString("\r\n")
		_, err = b.ReadFrom(entity.Body)
		return b.Bytes(), err
	}
	b.WriteString("Content-Type: text/plain; charset=utf-8\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n")
	w := quotedprintable.NewWriter(&b)
	fmt.Fprint(w, v.Text)
	err := w.Close()
	return b.Bytes(), err
}

// oneLine makes a stranger's text fit for a header field.
func oneLine(s string) string {
	s = strings.Join(strings.FieldsFunc(s, func(r rune) bool { return unicode.IsControl(r) || r == ' ' }), " ")
	return strings.ToValidUTF8(s[:min(len(s), 500)], "")
}
