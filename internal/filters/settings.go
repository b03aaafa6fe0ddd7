package filters

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/mail"
	"slices"
	"strings"
	"unicode"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
)

// Settings are the vacation reply and the forwarding of an account. They apply beside its active script.
type Settings struct {
	Vacation   Vacation   `json:"vacation,omitzero"`
	Forwarding Forwarding `json:"forwarding,omitzero"`
}

// IsZero reports whether there is neither.
func (s Settings) IsZero() bool { return s.Vacation.Text == "" && len(s.Forwarding.To) == 0 }

// A Forwarding sends mail on. The zero value does not.
type Forwarding struct {
	To     []string `json:"to,omitempty"`
	NoCopy bool     `json:"no_copy,omitempty"` // INBOX does not get the mail
}

// String returns a sentence about the forwarding.
func (f Forwarding) String() string {
	switch {
	case len(f.To) == 0:
		return "No forwarding is set."
	case f.NoCopy:
		return "Mail is forwarded to " + strings.Join(f.To, ", ") + ", without a copy in the inbox."
	}
	return "Mail is forwarded to " + strings.Join(f.To, ", ") + ", and is also delivered here as usual."
}

// encode returns the stored form.
func (s Settings) encode() string {
	text, _ := json.Marshal(s) // SetVacation refuses the years that JSON cannot hold
	return string(text)
}

// parseSettings is the reverse of encode. Unreadable settings send nothing.
func parseSettings(text []byte) Settings {
	var s Settings
	err := json.Unmarshal(text, &s)
	if err != nil {
		return Settings{}
	}
	return s
}

func (s Settings) digest() mailstore.FilterDigest {
	if s.IsZero() {
		return mailstore.FilterDigest{}
	}
	return sha256.Sum256([]byte(s.encode()))
}

// Script returns the settings in Sieve, or "". It requires neither "variables" nor "encoded-character", so
// only quotes and backslashes have a meaning in its strings.
func (s Settings) Script() string {
	if s.IsZero() {
		return ""
	}
	var script strings.Builder
	script.WriteString(`require ["copy", "date", "relational", "vacation"];` + "\n")
	script.WriteString(s.Vacation.script())
	redirect := "redirect :copy"
	if s.Forwarding.NoCopy {
		redirect = "redirect"
	}
	for _, to := range s.Forwarding.To {
		fmt.Fprintf(&script, "%s %s;\n", redirect, quote(to))
	}
	return script.String()
}

// quote returns a string of Sieve (RFC 5228 §2.4.2).
func quote(text string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(text) + `"`
}

// SetForwarding replaces the forwarding of the settings. The zero value ends it.
type SetForwarding Forwarding

func (SetForwarding) describe() (kind, script string) { return "forward", "" }

func (c SetForwarding) apply(s *Scripts, canSend bool) error {
	err := Forwarding(c).Check()
	if err != nil {
		return err
	}
	if len(c.To) > 0 && !canSend {
		return errCannotSend
	}
	f := Forwarding{NoCopy: c.NoCopy}
	for _, to := range c.To {
		if !slices.ContainsFunc(f.To, func(other string) bool { return strings.EqualFold(other, to) }) {
			f.To = append(f.To, to)
		}
	}
	s.Settings.Forwarding = f
	return nil
}

// Check returns an error unless the forwarding is the zero value, or has only usable addresses.
func (f Forwarding) Check() error {
	if len(f.To) > sieve.MaxRecipients {
		return refuse(InvalidSetting, "mail can be forwarded to at most %d addresses", sieve.MaxRecipients)
	}
	if len(f.To) == 0 && f.NoCopy {
		return refuse(InvalidSetting, "the forwarding has no address")
	}
	for _, to := range f.To {
		if !isPlainAddress(to) {
			return refuse(InvalidSetting, "%.80q is not an address such as ann@example.com", to)
		}
	}
	return nil
}

// isPlainAddress reports whether a text is an address without a name, which redirect accepts.
func isPlainAddress(text string) bool {
	parsed, err := mail.ParseAddress(text)
	isInvisible := func(r rune) bool { return !unicode.IsPrint(r) } // as after copying from a web page
	if err != nil || parsed.Address != text || strings.ContainsFunc(text, isInvisible) {
		return false
	}
	_, err = sieve.Compile("redirect " + quote(text) + ";")
	return err == nil
}

// StopSending ends the settings, and deactivates the script if it tells others about the user's mail.
type StopSending struct {
	Deactivated string // set by the change: the name of that script, or ""
}

func (c *StopSending) describe() (kind, script string) { return "stop", c.Deactivated }

func (c *StopSending) apply(s *Scripts, _ bool) error {
	s.Settings = Settings{}
	c.Deactivated = ""
	if len(s.ForwardingsByScript()) > 0 {
		c.Deactivated = s.Active
		s.Active = ""
	}
	return nil
}
