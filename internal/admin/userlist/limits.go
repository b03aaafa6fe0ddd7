package userlist

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// unlisted means that a list says nothing about the limits of a user.
var unlisted = mailbox.QuotaLimits{Storage: admin.KeepLimit, Messages: admin.KeepLimit, Mailboxes: admin.KeepLimit}

// noLimit has words for a limit that does not exist.
var noLimit = strings.Fields(`none unlimited infinite keine unbegrenzt aucune illimité illimitée
	ilimitado ninguno illimitato nessuno onbeperkt geen brak ∞`)

// smallQuota is the limit below which a number without a unit is probably not in bytes.
const smallQuota = 1 << 20

// size matches a size, without a remark such as Exchange's "50 GB (53,687,091,200 bytes)".
var size = lazy.Regexp(`^([0-9][0-9.,'’\x{a0}\x{202f} ]*?) ?(?:([KMGTPE]?)(?:I?B|I?O)?|BYTES?|OCTETS)(?: ?\(.*\))?$`)

// Limits of 0, which refuse all mail. A 0 without a word means that there is no limit, as on other
// servers.
const (
	noBytes    = "0B"
	noMessages = "0 messages"
)

// parseStorage reads a storage limit. A bare number has headingUnit, the unit in the heading of its
// column, if there is one.
func parseStorage(text, headingUnit string) (int64, error) {
	if text == noBytes {
		return 0, nil
	}
	if slices.Contains(noLimit, strings.ToLower(text)) {
		return -1, nil
	}
	m := size().FindStringSubmatch(strings.ToUpper(text))
	if m == nil {
		return quota.ParseSize(text) // returns the error
	}
	number, err := plainDecimal(m[1])
	if err != nil {
		return 0, fmt.Errorf("quota %q: %w", text, err)
	}
	if strings.Trim(number, "0.") == "" {
		return -1, nil
	}
	bare := strings.TrimRight(text, "0123456789.,'’\u00a0\u202f ") == ""
	unit := m[2]
	if bare {
		unit = headingUnit
	}
	if n, err := strconv.ParseFloat(number, 64); bare && unit == "" && (err != nil || n < smallQuota) {
		return 0, fmt.Errorf(`quota %q: write the unit, such as 500M, or "none" for no limit`, text)
	}
	return quota.ParseSize(number + strings.TrimSuffix(unit, "B"))
}

// parseCount reads a limit on the number of messages or mailboxes.
func parseCount(column, text string) (int64, error) {
	if text == noMessages {
		return 0, nil
	}
	if strings.Trim(text, "0") == "" || slices.Contains(noLimit, strings.ToLower(text)) {
		return -1, nil
	}
	n, err := strconv.ParseInt(plainInteger(text), 10, 64)
	if err != nil {
		return 0, fmt.Errorf(`column %q: %q is not a whole number: write a number without separators, or "none"`, column, text)
	}
	return n, nil
}

// ambiguous matches a number with one separator, which may be for thousands or for decimals.
var ambiguous = lazy.Regexp(`^([1-9][0-9]{0,2})[.,]([0-9]{3})$`)

// numbers has the other forms of numbers, with their decimal separator.
var numbers = []struct {
	form    *regexp.Regexp
	decimal string
}{
	{regexp.MustCompile(`^[0-9]+$`), ""},
	{regexp.MustCompile(`^[0-9]{1,3}(?:(?:[' ][0-9]{3})+|(?:\.[0-9]{3}){2,}|(?:,[0-9]{3}){2,})$`), ""},
	{regexp.MustCompile(`^(?:[0-9]+|[0-9]{1,3}(?:(?:[' ][0-9]{3})+|(?:,[0-9]{3})+))\.[0-9]+$`), "."},
	{regexp.MustCompile(`^(?:[0-9]+|[0-9]{1,3}(?:(?:[' ][0-9]{3})+|(?:\.[0-9]{3})+)),[0-9]+$`), ","},
}

// plainSeparators replaces the typographic forms of the separators between groups of digits.
var plainSeparators = strings.NewReplacer("’", "'", "\u00a0", " ", "\u202f", " ")

// plainInteger returns the digits of a whole number, or "" if the text is not one.
func plainInteger(text string) string {
	if m := ambiguous().FindStringSubmatch(text); m != nil {
		return m[1] + m[2]
	}
	number, err := plainDecimal(text)
	if err != nil || strings.Contains(number, ".") {
		return ""
	}
	return number
}

// plainDecimal removes the separators between groups of three digits, and writes the decimal
// separator as a point.
func plainDecimal(text string) (string, error) {
	text = plainSeparators.Replace(text)
	if m := ambiguous().FindStringSubmatch(text); m != nil {
		return "", fmt.Errorf("this may be %s%s or %s.%s: write it without a separator, or with one decimal", m[1], m[2], m[1], m[2])
	}
	for _, n := range numbers {
		if !n.form.MatchString(text) {
			continue
		}
		digits, decimals := text, ""
		if n.decimal != "" {
			i := strings.LastIndex(text, n.decimal)
			digits, decimals = text[:i], "."+text[i+1:]
		}
		return strings.NewReplacer(".", "", ",", "", "'", "", " ", "").Replace(digits) + decimals, nil
	}
	return "", fmt.Errorf("%q is not a number", text)
}
