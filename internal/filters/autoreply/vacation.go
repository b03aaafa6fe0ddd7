package autoreply

import (
	"cmp"
	"errors"
	"net/mail"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/internal/format/message"
	"github.com/starling-mail/starling/internal/sieve"
)

// maxReferences limits the identifiers that a reply copies from References.
const maxReferences = 20

var messageID = lazy.Regexp(`<[!-;=?-~]{1,250}>`)

// recipientFields are those that must name the user (RFC 5230 §4.5).
var recipientFields = []string{"To", "Cc", "Bcc", "Resent-To", "Resent-Cc", "Resent-Bcc"}

// Vacation returns the reply for d.Sender. Its error says why the mail gets none.
func Vacation(d Delivery, v *sieve.Vacation) ([]byte, error) {
	err := d.checkPersonal()
	if err != nil {
		return nil, err
	}
	known := slices.Concat(d.Own, v.Addresses)
	if d.find(known, d.Sender) != "" {
		return nil, errors.New("the sender is the user")
	}
	if !strings.Contains(d.Sender, "@") || len(d.Sender) > maxAddress {
		return nil, errors.New("the sender is no complete address")
	}
	named := d.namedRecipient(recipientFields, known)
	if named == "" {
		return nil, errors.New("the header does not name the user")
	}

	var w writer
	senders := d.Own
	if d.ForeignAlias != "" {
		senders = append(slices.Clip(senders), d.ForeignAlias)
	}
	w.begin(d, d.from(v.From, senders, cmp.Or(d.find(d.Own, named), d.Own[0])))
	w.field("To", (&mail.Address{Address: d.Sender}).String())
	w.subject(cmp.Or(replySubject(v), "Auto: "+cmp.Or(d.subject(), "(no subject)"))) // RFC 5230 §5.3
	w.references(d)
	w.field("Auto-Submitted", "auto-replied") // RFC 3834 §3.1.7
	return w.finish(v.Text, v.MIME), nil
}

// replySubject decodes the subject of a script, because editors such as Horde write it as encoded words.
func replySubject(v *sieve.Vacation) string {
	if v.Origin.Source == sieve.UserSettings { // a user has typed it
		return v.Subject
	}
	return message.DecodeHeader(v.Subject)
}

// UnknownSender returns the address in :from if it is not among d.Own, but the mail's To or Cc has it. Otherwise it
// returns "". The caller may allow it by ForeignAlias.
func UnknownSender(d Delivery, v *sieve.Vacation) string {
	parsed, err := mail.ParseAddress(v.From)
	if err != nil || d.find(d.Own, parsed.Address) != "" {
		return ""
	}
	return d.namedRecipient([]string{"To", "Cc"}, []string{parsed.Address})
}

// namedRecipient returns the first of the known addresses that these fields name, or "".
func (d Delivery) namedRecipient(fields, known []string) string {
	for _, name := range fields {
		for _, value := range message.FieldValues(d.Header, name) {
			for _, a := range message.ParseAddresses(value) {
				found := d.find(known, string(a.Mailbox)+"@"+string(a.Host))
				if found != "" {
					return found
				}
			}
		}
	}
	return ""
}

// references adds the reply to the thread of the mail (RFC 5230 §5.8).
func (w *writer) references(d Delivery) {
	id := messageID().FindString(d.field("Message-ID"))
	if id == "" {
		return
	}
	thread := messageID().FindAllString(d.field("References"), maxReferences)
	w.field("In-Reply-To", id)
	w.field("References", strings.Join(append(thread, id), fold))
}
