package console

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/mailbox"
)

// recipientOf returns the name of the local user who gets the mail for an address, or "". It tries the
// same names as a delivery, except those in without.
func (v *request) recipientOf(address string, without []string) (string, error) {
	forms, err := v.o.Admin.Names.Recipients(address)
	if err != nil {
		return "", nil // no mail has such a recipient
	}
	var names []string
	for _, form := range forms {
		names = append(names, form.Name)
	}
	if _, domain, hasDomain := strings.CutLast(names[0], "@"); hasDomain {
		names = append(names, "*@"+domain)
	}
	for _, name := range names {
		if slices.Contains(without, name) {
			continue
		}
		u, err := v.o.Admin.Store.User(v.r.Context(), name)
		if mailbox.KindOf(err) != mailbox.NonExistent {
			return u.Name, err
		}
	}
	return "", nil
}

// mailFor says who gets the mail for these addresses once the names in without are removed. when is an
// adverb, such as "now".
func (v *request) mailFor(addresses, without []string, when string) string {
	var recipients []string
	addressesOf := make(map[string][]string)
	for _, address := range addresses {
		recipient, err := v.recipientOf(address, without)
		if err != nil {
			return "Who gets the mail for " + address + " cannot be checked at the moment."
		}
		if addressesOf[recipient] == nil {
			recipients = append(recipients, recipient)
		}
		addressesOf[recipient] = append(addressesOf[recipient], strings.Replace(address, "*@", "unknown addresses at ", 1))
	}
	var sentences []string
	for _, recipient := range recipients {
		fate := when + " goes to " + recipient
		if recipient == "" {
			fate = "is " + when + " refused"
		}
		sentences = append(sentences, "Mail for "+display.Enumerate(addressesOf[recipient])+" "+fate+".")
	}
	return strings.Join(sentences, " ")
}

// mailAfterRemoval is mailFor for names that are about to be removed, or have just been.
func (v *request) mailAfterRemoval(names []string, when string) string {
	text := v.mailFor(names, names, when)
	if v.o.OtherRecipients {
		text += " This does not apply to an address that a login source or a backend knows."
	}
	return text
}
