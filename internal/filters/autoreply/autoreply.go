// Package autoreply writes vacation replies (RFC 5230) and notifications (RFC 5436), and decides whether a
// mail may get one (RFC 3834). Any text of a script may come from the mail, so none of it can add a header
// field or a recipient.
package autoreply

import (
	"errors"
	"fmt"
	"net/mail"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/format/message"
)

// A Delivery is a mail that has arrived, with its recipient. Addresses have no quotes or angle brackets.
type Delivery struct {
	Header []byte
	Sender string // of the envelope; it has no control characters
	// Own has the addresses of the user, the preferred one first. There is at least one.
	Own []string
	// ForeignAlias is an address of the user that only the MTA knows, or "". A vacation reply may come from it.
	ForeignAlias string
	Separators   string // between the user and the detail of an address
	Hostname     string
	Now          time.Time
}

// The local parts of programs (RFC 5230 §4.6, RFC 3834 §2).
var (
	programNames    = []string{"mailer-daemon", "listserv", "majordomo", "noreply", "no-reply", "donotreply", "do-not-reply"}
	programSuffixes = []string{"-request", "-owner", "-bounces"}
)

// listFields are those of RFC 2369 and RFC 2919.
var listFields = []string{"List-Id", "List-Help", "List-Subscribe", "List-Unsubscribe", "List-Post", "List-Owner", "List-Archive"}

// checkNoLoop returns an error if the mail may itself be an automatic answer.
func (d Delivery) checkNoLoop() error {
	if d.Sender == "" {
		return errors.New("the sender is empty")
	}
	for _, value := range message.FieldValues(d.Header, "Auto-Submitted") {
		words := keywords(value)
		if len(words) == 0 || words[0] != "no" {
			return errors.New("the mail has Auto-Submitted")
		}
	}
	return nil
}

// checkPersonal returns an error if a program or a list has sent the mail.
func (d Delivery) checkPersonal() error {
	err := d.checkNoLoop()
	if err != nil {
		return err
	}
	if isProgram(d.Sender) {
		return errors.New("the sender is a program")
	}
	for _, name := range listFields {
		if len(message.FieldValues(d.Header, name)) > 0 {
			return fmt.Errorf("the mail has %s", name)
		}
	}
	if d.hasKeyword("Precedence", "bulk", "list", "junk", "auto_reply") {
		return errors.New("the mail has Precedence")
	}
	if d.hasKeyword("X-Auto-Response-Suppress", "all", "oof") { // Exchange's request
		return errors.New("the mail has X-Auto-Response-Suppress")
	}
	return nil
}

func isProgram(address string) bool {
	local, _, _ := strings.Cut(strings.ToLower(address), "@")
	local, _, _ = strings.Cut(local, "+")
	hasSuffix := func(suffix string) bool { return strings.HasSuffix(local, suffix) }
	return slices.Contains(programNames, local) || strings.HasPrefix(local, "owner-") || slices.ContainsFunc(programSuffixes, hasSuffix)
}

func (d Delivery) hasKeyword(field string, wanted ...string) bool {
	words := keywords(strings.Join(message.FieldValues(d.Header, field), " "))
	return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(wanted, word) })
}

// keywords returns the words in the value of a field, in lower case.
func keywords(value string) []string {
	return strings.FieldsFunc(strings.ToLower(value), func(r rune) bool { return strings.ContainsRune(" \t,;()", r) })
}

// find returns the element of list that is the address, with or without its detail, or "".
func (d Delivery) find(list []string, address string) string {
	bare := address
	local, domain, _ := strings.CutLast(address, "@")
	if i := strings.IndexAny(local, d.Separators); i > 0 {
		bare = local[:i] + "@" + domain
	}
	for _, candidate := range list {
		if strings.EqualFold(candidate, address) || strings.EqualFold(candidate, bare) {
			return candidate
		}
	}
	return ""
}

// from returns the script's :from if that is one of the allowed addresses, or else the fallback.
func (d Delivery) from(requested string, allowed []string, fallback string) *mail.Address {
	parsed, err := mail.ParseAddress(requested)
	if err != nil || d.find(allowed, parsed.Address) == "" || parsed.Address != oneLine(parsed.Address, maxAddress) {
		return &mail.Address{Address: fallback}
	}
	return &mail.Address{Name: oneLine(parsed.Name, maxName), Address: parsed.Address}
}

// field returns the value of the first field with this name, or "".
func (d Delivery) field(name string) string {
	values := message.FieldValues(d.Header, name)
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

func (d Delivery) subject() string { return message.DecodeHeader(d.field("Subject")) }
