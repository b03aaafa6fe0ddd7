package semantics

import (
	"encoding/json"
	"net/netip"
	"strings"
	"time"

	"github.com/starling-mail/starling/mailbox"
)

// FormatAppPasswords returns a user's app passwords as the text that stores save. An empty list
// is an empty text.
func FormatAppPasswords(list []mailbox.AppPassword) (string, error) { return formatList(list) }

// ParseAppPasswords parses the result of FormatAppPasswords.
func ParseAppPasswords(text string) ([]mailbox.AppPassword, error) {
	return parseList[mailbox.AppPassword]("read app passwords", text)
}

// FormatConsoleLogins returns logins to the console as the text that stores save.
func FormatConsoleLogins(list []mailbox.ConsoleLogin) (string, error) { return formatList(list) }

// ParseConsoleLogins parses the result of FormatConsoleLogins.
func ParseConsoleLogins(text string) ([]mailbox.ConsoleLogin, error) {
	return parseList[mailbox.ConsoleLogin]("read console logins", text)
}

func formatList[T any](list []T) (string, error) {
	if len(list) == 0 {
		return "", nil
	}
	b, err := json.Marshal(list)
	return string(b), err
}

func parseList[T any](op, text string) (list []T, err error) {
	if text == "" {
		return nil, nil
	}
	if err := json.Unmarshal([]byte(text), &list); err != nil {
		return nil, &mailbox.Error{Kind: mailbox.Corrupt, Op: op, Err: err}
	}
	return list, nil
}

// FormatLastLogin returns a login as the text that stores save. The texts of later logins are
// greater. The text of the zero LastLogin is empty.
func FormatLastLogin(l mailbox.LastLogin) string {
	if l.At.IsZero() {
		return ""
	}
	text := l.At.UTC().Format(time.RFC3339) + " " + l.Protocol
	if l.Address.IsValid() {
		text += " " + l.Address.String()
	}
	return text
}

// ParseLastLogin parses the result of FormatLastLogin.
func ParseLastLogin(text string) (l mailbox.LastLogin) {
	at, text, _ := strings.Cut(text, " ")
	protocol, address, _ := strings.Cut(text, " ")
	l.At, _ = time.Parse(time.RFC3339, at)
	l.Address, _ = netip.ParseAddr(address)
	l.Protocol = protocol
	return l
}

// An Owner is the user of a removed account, as stores save it.
type Owner struct {
	User   mailbox.User
	Quotas []string // names of the shared quotas to which the user was added
}

// Format returns o as a text.
func (o Owner) Format() (string, error) {
	b, err := json.Marshal(o)
	return string(b), err
}

// ParseOwner parses the result of Owner.Format.
func ParseOwner(text string) (o Owner, err error) {
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		return o, &mailbox.Error{Kind: mailbox.Corrupt, Op: "read removed user", Err: err}
	}
	return o, nil
}
