package managesieve

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/format/sievewire"
	"github.com/starling-mail/starling/internal/sieve"
)

// A status is the last line of the answer to a command (RFC 5804 §1.3).
type status struct {
	result string // OK, NO or BYE
	code   string // without its parentheses; may be ""
	text   string
}

var done = status{result: "OK", text: "Done"}

func no(text string) status { return status{result: "NO", text: text} }

func (s status) String() string {
	if s.code == "" {
		return s.result + " " + sievewire.String(s.text)
	}
	return fmt.Sprintf("%s (%s) %s", s.result, s.code, sievewire.String(s.text))
}

// responseCodes has the refusals that a client can tell apart.
var responseCodes = map[filters.Reason]string{
	filters.TooLarge:      "QUOTA/MAXSIZE",
	filters.NoSpace:       "QUOTA",
	filters.NonExistent:   "NONEXISTENT",
	filters.AlreadyExists: "ALREADYEXISTS",
	filters.IsActive:      "ACTIVE",
}

// statusOf returns the answer to a command that has ended with err, which may be nil.
func (s *Session) statusOf(command string, err error) status {
	if err == nil {
		return done
	}
	if refusal, ok := errors.AsType[*filters.Error](err); ok {
		return status{result: "NO", code: responseCodes[refusal.Reason], text: strings.ToValidUTF8(refusal.Text, "?")}
	}
	s.Editor.Log.Warn().Err(err).Str("user", s.Owner.Name).Str("command", command).Msg("managesieve command failed")
	return status{result: "NO", code: "TRYLATER", text: "The scripts are not available now, try again later"}
}

// sendingExtensions can do nothing without an MTA.
var sendingExtensions = []string{"enotify", "vacation", "vacation-seconds"}

// Capabilities returns the lines that are the same before and after the login (RFC 5804 §1.7), except
// IMPLEMENTATION. canSend means that sieve.smtp is set; otherwise editors are told not to offer what
// needs it.
func Capabilities(canSend bool) []string {
	extensions := slices.DeleteFunc(slices.Clone(sieve.Extensions), func(name string) bool {
		return !canSend && slices.Contains(sendingExtensions, name)
	})
	lines := []string{capability("SIEVE", strings.Join(extensions, " "))}
	redirects := 0
	if canSend {
		lines = append(lines, capability("NOTIFY", strings.Join(sieve.NotifyMethods, " ")))
		redirects = sieve.MaxRecipients
	}
	return append(lines, capability("MAXREDIRECTS", strconv.Itoa(redirects)), capability("VERSION", "1.0"))
}

func capability(name, value string) string {
	return sievewire.String(name) + " " + sievewire.String(value)
}
