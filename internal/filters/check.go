package filters

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/starling-mail/starling/internal/sieve"
)

// maxName is the length of the longest name in bytes. RFC 5804 §1.6 requires 128 characters.
const maxName = 128 * utf8.UTFMax

var errCannotSend = &Error{
	Reason: InvalidScript,
	Text:   "this server cannot redirect, reply or notify, because its administrator has not set sieve.smtp",
}

// CheckName returns an *Error unless a script may have this name (RFC 5804 §1.6). Like Dovecot, it
// refuses slashes, because exported scripts are files.
func CheckName(name string) error {
	isForbidden := func(r rune) bool { return unicode.IsControl(r) || r == '\u2028' || r == '\u2029' || r == '/' }
	switch {
	case name == "":
		return refuse(InvalidName, "the name of a script must not be empty")
	case len(name) > maxName:
		return refuse(InvalidName, "the name of a script must not be longer than %d bytes", maxName)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, isForbidden):
		return refuse(InvalidName, "the name %q must be UTF-8 without control characters and slashes", name)
	}
	return nil
}

// checkNewScript returns an *Error unless a user may save this text. canSend means that sieve.smtp is set.
func checkNewScript(text string, canSend bool) error {
	err := checkSize(int64(len(text)))
	if err != nil {
		return err
	}
	script, err := sieve.Compile(text)
	if err != nil {
		return refuse(InvalidScript, "%v", err)
	}
	if fault := encodingFault(script); fault != "" {
		return refuse(InvalidScript, "%s", fault)
	}
	if !canSend && script.Describe().Sends() {
		return errCannotSend
	}
	return nil
}

// encodingFault names the first string of a script that is not in UTF-8, or returns "".
func encodingFault(script *sieve.Script) string {
	line := script.Describe().LineNotUTF8
	if line == 0 {
		return ""
	}
	return fmt.Sprintf("line %d: a string is not in UTF-8, so it matches nothing, and is garbled in replies; save the script as UTF-8", line)
}

// Warnings returns the faults that let the active script and those that it includes run all the same.
func (s Scripts) Warnings() []string {
	var warnings []string
	for _, c := range s.compileActive() {
		if c.err == nil && encodingFault(c.script) != "" {
			warnings = append(warnings, fmt.Sprintf("script %q: %s", c.name, encodingFault(c.script)))
		}
	}
	return warnings
}

func checkSize(size int64) error {
	if size > sieve.MaxScriptSize {
		return refuse(TooLarge, "a script must not be larger than %d KiB", sieve.MaxScriptSize>>10)
	}
	return nil
}

// CheckActive returns an *Error if the active script, or one that it includes, cannot run on this server.
// canSend means that sieve.smtp is set.
func (s Scripts) CheckActive(canSend bool) error {
	for _, c := range s.compileActive() {
		if c.err != nil {
			return refuse(InvalidScript, "script %q: %v", c.name, c.err)
		}
		if !canSend && c.script.Describe().Sends() {
			return refuse(InvalidScript, "script %q: %v", c.name, errCannotSend)
		}
		for _, include := range c.script.Describe().Includes {
			switch {
			case include.Optional:
			case include.Global:
				const format = "script %q: it includes the global script %q, and this server has none: copy its rules into the script"
				return refuse(InvalidScript, format, c.name, include.Name)
			case !s.has(include.Name):
				return refuse(InvalidScript, "script %q: the included script %q does not exist", c.name, include.Name)
			}
		}
	}
	return nil
}
