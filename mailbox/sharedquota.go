package mailbox

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// A SharedQuota is a quota root that limits several accounts together. Its name is "@" and a word.
// If the word is a domain, the quota applies to all users of that domain. Other users can be added.
type SharedQuota struct {
	Name     string
	Limits   QuotaLimits  // of all accounts together
	Each     *QuotaLimits // of each user of the domain without limits of their own; nil: the default
	Usage    QuotaUsage
	Accounts int64
	Added    []string // names of the added users, sorted; only in lists of all shared quotas
}

// A SharedQuotaChange changes a SharedQuota. Nil fields stay as they are.
type SharedQuotaChange struct {
	Limits      *QuotaLimits
	Each        *QuotaLimits
	DefaultEach bool // removes Each
	Add, Remove []AccountID
}

// CheckSharedQuota returns an error of kind Cannot if no shared quota can have this name.
func CheckSharedQuota(name string) error {
	word, ok := strings.CutPrefix(name, "@")
	bad := func(r rune) bool { return r == '@' || unicode.IsSpace(r) || !unicode.IsPrint(r) }
	if !ok || word == "" || len(name) > 255 || !utf8.ValidString(name) || strings.ContainsFunc(word, bad) {
		return &Error{Kind: Cannot, Op: "set quota", Text: "the name of a shared quota is @ and a domain or another word"}
	}
	return nil
}

// DomainQuota returns the name of the shared quota of a user's domain, or "" without a domain.
func DomainQuota(user string) string {
	if _, domain, hasDomain := strings.CutLast(user, "@"); hasDomain {
		return "@" + domain
	}
	return ""
}
