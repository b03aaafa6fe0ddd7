package quota

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// units are the suffixes of sizes, each 1024 times the previous one.
const units = "KMGTPE"

// ParseSize parses a number of bytes, such as "10000", "1G" or "1.5 GiB". The units K, M, G, T, P
// and E are powers of 1024. They may be in lower case and be followed by B or iB. Errors are of
// kind Cannot.
func ParseSize(s string) (int64, error) {
	number, exponent := cutUnit(strings.ToUpper(strings.TrimSpace(s)))
	if exponent == 0 || !strings.Contains(number, ".") {
		n, err := parseCount(number)
		if err != nil || n > math.MaxInt64>>(10*exponent) {
			return 0, badSize(s)
		}
		return n << (10 * exponent), nil
	}
	if strings.Trim(number, "0123456789.") != "" || len(number) > 20 {
		return 0, badSize(s)
	}
	f, err := strconv.ParseFloat(number, 64)
	f *= math.Pow(1024, float64(exponent))
	if err != nil || f >= math.MaxInt64 {
		return 0, badSize(s)
	}
	return int64(f), nil
}

// cutUnit returns the number before the unit, and the unit as a power of 1024.
func cutUnit(s string) (number string, exponent int) {
	s = strings.TrimSuffix(s, "B")
	if prefix, ok := strings.CutSuffix(s, "I"); ok && prefix != "" && strings.ContainsAny(prefix[len(prefix)-1:], units) {
		s = prefix
	}
	if s != "" {
		if i := strings.IndexByte(units, s[len(s)-1]); i >= 0 {
			return strings.TrimSpace(s[:len(s)-1]), i + 1
		}
	}
	return strings.TrimSpace(s), 0
}

func parseCount(s string) (int64, error) {
	if s == "" || strings.Trim(s, "0123456789") != "" {
		return 0, badSize(s)
	}
	return strconv.ParseInt(s, 10, 64)
}

func badSize(s string) error {
	const maxQuoted = 40 // bytes
	quoted := s[:min(len(s), maxQuoted)]
	text := fmt.Sprintf("%q is not a size; expected a number of bytes such as 10000, 500M or 2G", quoted)
	return &mailbox.Error{Kind: mailbox.Cannot, Op: "quota", Text: text}
}

// FormatSize formats a number of bytes for people: as a whole number below 1 KiB, otherwise in the
// largest fitting unit with at most two decimals ("1.5G").
func FormatSize(n int64) string {
	if n < 1024 {
		return strconv.FormatInt(n, 10)
	}
	f, exponent := float64(n), 0
	for ; f >= 1024 && exponent < len(units); exponent++ {
		f /= 1024
	}
	s := strconv.FormatFloat(f, 'f', 2, 64)
	return strings.TrimSuffix(strings.TrimRight(s, "0"), ".") + units[exponent-1:exponent]
}

// none means no limit, in the configuration and on the command line.
const none = "none"

// ParseLimits parses limits from the configuration or the command line: a size and a number of
// messages. Empty or "none" means no limit.
func ParseLimits(storage, messages string) (mailbox.QuotaLimits, error) {
	l := mailbox.Unlimited
	var err error
	if s := strings.TrimSpace(storage); s != "" && !strings.EqualFold(s, none) {
		if l.Storage, err = ParseSize(s); err != nil {
			return mailbox.Unlimited, err
		}
	}
	if s := strings.TrimSpace(messages); s != "" && !strings.EqualFold(s, none) {
		if l.Messages, err = parseCount(s); err != nil {
			return mailbox.Unlimited, &mailbox.Error{Kind: mailbox.Cannot, Op: "quota",
				Text: "the limit on messages must be a whole number, or none"}
		}
	}
	return l, nil
}

// FormatLimits formats limits so that ParseLimits returns the same limits again.
func FormatLimits(l mailbox.QuotaLimits) (storage, messages string) {
	storage, messages = none, none
	if l.Storage >= 0 {
		storage = FormatSize(l.Storage)
		if n, err := ParseSize(storage); err != nil || n != l.Storage {
			storage = strconv.FormatInt(l.Storage, 10) // FormatSize has rounded it
		}
	}
	if l.Messages >= 0 {
		messages = strconv.FormatInt(l.Messages, 10)
	}
	return storage, messages
}

// ParseMailboxes parses a limit on the number of mailboxes. Empty or "none" means no limit, and
// returns 0.
func ParseMailboxes(s string) (int64, error) {
	if s = strings.TrimSpace(s); s == "" || strings.EqualFold(s, none) {
		return 0, nil
	}
	n, err := parseCount(s)
	if err != nil || n == 0 {
		return 0, &mailbox.Error{Kind: mailbox.Cannot, Op: "quota", Text: "the limit on mailboxes must be a positive integer, or none"}
	}
	return n, nil
}

// FormatMailboxes formats a limit on the number of mailboxes for ParseMailboxes.
func FormatMailboxes(n int64) string {
	if n <= 0 {
		return none
	}
	return strconv.FormatInt(n, 10)
}
