package sieve

import (
	"fmt"
	"io"
	"mime"
	"net/mail"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/format/message"
)

// An addressPart is the part of an address that a test compares (RFC 5228 §2.7.4, RFC 5233 §4).
type addressPart uint8

const (
	wholeAddress addressPart = iota
	localPart
	domainPart
	userPart
	detailPart
	addressParts // their number
)

var addressPartTags = map[string]addressPart{
	"": wholeAddress, "all": wholeAddress, "localpart": localPart, "domain": domainPart,
	"user": userPart, "detail": detailPart,
}

func (a *arguments) addressPart() addressPart {
	return addressPartTags[a.oneOf("all", "localpart", "domain", "user", "detail").tag]
}

// of returns the part of an address, and false if the address lacks it.
func (p addressPart) of(local, domain, delimiters string) (string, bool) {
	switch p {
	case localPart:
		return local, true
	case domainPart:
		return domain, domain != ""
	case userPart, detailPart:
		user, detail, hasDetail := cutDetail(local, delimiters)
		if p == userPart {
			return user, true
		}
		return detail, hasDetail
	}
	if domain == "" {
		return local, true
	}
	return local + "@" + domain, true
}

func cutDetail(local, delimiters string) (user, detail string, found bool) {
	for position, c := range local {
		if strings.ContainsRune(delimiters, c) {
			return local[:position], strings.TrimPrefix(local[position:], string(c)), true
		}
	}
	return local, "", false
}

// values returns this part of all addresses in a field.
func (p addressPart) values(r *run, f *field) []value {
	if f.parsed[p] || !r.spend(2*len(f.raw)) {
		return f.addresses[p]
	}
	f.parsed[p] = true
	for _, address := range message.ParseAddresses(f.raw) {
		if len(address.Host) == 0 && p != wholeAddress {
			continue // an invalid address has no parts (RFC 5228 §2.7.4)
		}
		text, found := p.of(string(address.Mailbox), string(address.Host), r.mail.Delimiter)
		if found {
			f.addresses[p] = append(f.addresses[p], r.newValue(text))
		}
	}
	return f.addresses[p]
}

// fieldsWithoutAddresses are the fields that users name in an address test by mistake. Any other
// field is allowed, because sites have their own.
var fieldsWithoutAddresses = []string{"subject", "date", "received", "message-id"}

// address compiles the test of RFC 5228 §5.1.
func (c *compiler) address(a *arguments) test {
	m := a.matcher()
	read := a.addressPart().values
	s := a.selector()
	scope := a.scope()
	s.names = a.fieldNames(listArgument)
	for _, name := range s.names {
		if slices.Contains(fieldsWithoutAddresses, name.written) {
			c.fail("the field %q has no addresses; use the test header", name.written)
		}
	}
	a.keys(m)
	return scope.test(func(r *run, h header) bool {
		return m.test(r, s.values(r, h, read))
	})
}

// envelopeAddress returns an address of the envelope, and false if the name is unknown.
func (m *Mail) envelopeAddress(name string) (string, bool) {
	switch lower(name) {
	case "from":
		return m.From, true
	case "to":
		return m.To, true
	case "auth": // as in Pigeonhole
		return m.User, true
	}
	return "", false
}

// envelope compiles the test of RFC 5228 §5.4.
func (c *compiler) envelope(a *arguments) test {
	m := a.matcher()
	part := a.addressPart()
	names := a.list("envelope parts")
	for _, name := range names {
		_, known := new(Mail).envelopeAddress(name.written)
		if name.isConstant() && !known {
			c.failUnavailable(`the envelope has no part %.40q, only "from" and "to"`, name.written)
		}
	}
	a.keys(m)
	return func(r *run) bool {
		var values []value
		for _, name := range names {
			address, known := r.mail.envelopeAddress(r.expand(name))
			local, domain, _ := strings.CutLast(address, "@")
			text, found := part.of(local, domain, r.mail.Delimiter)
			if address == "" {
				// Every part of the null sender is the empty string, but it is not counted
				// (RFC 5231 §4.2).
				found = known && m.kind != matchCount
			}
			if found {
				values = append(values, r.newValue(text))
			}
		}
		return m.test(r, values)
	}
}

const (
	maxMailboxText = 1000 // bytes of an address with its name
	maxAddress     = 254  // RFC 5321 §4.5.3.1.3
)

// addressParser accepts names in any charset, because they are dropped.
var addressParser = mail.AddressParser{WordDecoder: &mime.WordDecoder{
	CharsetReader: func(_ string, text io.Reader) (io.Reader, error) { return text, nil },
}}

// parseAddress checks an address that mail is sent to or from (RFC 5228 §2.4.2.3), and returns it
// without a name, in the form for SMTP.
func parseAddress(text string) (string, error) {
	if len(text) > maxMailboxText {
		return "", fmt.Errorf("the address %.80q is too long", text)
	}
	parsed, err := addressParser.Parse(strings.TrimSpace(text))
	if err != nil {
		return "", fmt.Errorf("%.80q is not a valid address", text)
	}
	parsed.Name = ""
	bracketed := parsed.String()
	address := bracketed[len("<") : len(bracketed)-len(">")]
	if len(address) > maxAddress {
		return "", fmt.Errorf("the address %.80q is too long", text)
	}
	return address, nil
}

// containsAddress reports whether list has the address. The case of domains does not matter.
func containsAddress(list []string, address string) bool {
	local, domain, _ := strings.CutLast(address, "@")
	return slices.ContainsFunc(list, func(other string) bool {
		otherLocal, otherDomain, _ := strings.CutLast(other, "@")
		return local == otherLocal && strings.EqualFold(domain, otherDomain)
	})
}

// from takes the tag :from, and checks a constant address. The caller of Run replaces a sender
// that it does not accept.
func (a *arguments) from() template {
	from := a.tagString("from")
	if from.isConstant() && from.written != "" {
		_, err := parseAddress(from.written)
		a.c.check(err)
	}
	return from
}
