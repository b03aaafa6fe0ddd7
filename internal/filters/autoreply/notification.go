package autoreply

import (
	"cmp"
	"strings"

	"github.com/starling-mail/starling/internal/sieve"
)

// The values of sieve.Notification.Importance besides the normal one.
const (
	highImportance = 1
	lowImportance  = 3
)

// Notification returns the mail for the recipients of n. Its error says why the mail causes none.
func Notification(d Delivery, n sieve.Notification) ([]byte, error) {
	err := d.checkNoLoop() // RFC 5436 §2.7
	if err != nil {
		return nil, err
	}
	var w writer
	w.begin(d, d.from(n.From, d.Own, d.Own[0]))
	w.addresses("To", n.To)
	w.addresses("Cc", n.Cc)
	w.subject(cmp.Or(n.Subject, d.subject(), "(no subject)"))
	owner := strings.NewReplacer(`"`, `\"`, `\`, `\\`).Replace(d.Own[0])
	w.field("Auto-Submitted", `auto-notified; owner-email="`+owner+`"`) // RFC 5436 §2.7.1
	switch n.Importance {
	case highImportance:
		w.field("Importance", "high")
	case lowImportance:
		w.field("Importance", "low")
	}
	return w.finish(cmp.Or(n.Body, "A new mail has arrived for "+d.Own[0]+"."), false), nil
}
