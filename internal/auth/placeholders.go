package auth

import (
	"errors"
	"strings"

	"github.com/starling-mail/starling/internal/base/lazy"
)

// Lists and tables of users have texts in place of a password that must never work as one.

var (
	// nullMark matches NULL as mysql, PostgreSQL's COPY, graphical SQL clients and Python print it.
	nullMark = lazy.Regexp(`^(NULL|\\N|None|[(<\[](?i:null)[)>\]])$`)
	// blankMark matches what reports show for a missing password. In other columns it can be a value.
	blankMark = lazy.Regexp(`^(NaN|N/A|n/a|-)$`)
	// lockMark matches the texts with which administrators lock a password.
	lockMark = lazy.Regexp(`^(\*(LK|NP|LOCKED|DISABLED)\*.*|\*[01]|\*+(\$\w+\$|\{[\w.-]+\}).+|[!*]+|x|NP|DISABLED|LOCKED)$`)
)

// IsNull reports whether a text stands for a missing value.
func IsNull(text string) bool { return nullMark().MatchString(text) }

// IsMissingPassword reports whether a text stands for a missing password or hash.
func IsMissingPassword(text string) bool { return IsNull(text) || blankMark().MatchString(text) }

// IsLockMark reports whether a text stands in place of a password to lock it, as ! and *LK* do.
func IsLockMark(text string) bool { return lockMark().MatchString(text) }

// trimShadowLock removes the exclamation marks with which /etc/shadow and files like it lock a password.
func trimShadowLock(text string) string { return strings.TrimLeft(text, "!") }

// LooksLocked reports whether a text is a hash after a lock, such as !{SHA}...
func LooksLocked(text string) bool {
	hash := trimShadowLock(text)
	return hash != text && LooksHashed(hash)
}

var errPlaceholder = errors.New("not a password, but a mark for a locked or missing one")

// ParseStored is ParseSecret for the password field of a list or table. If scheme is not empty, it is
// the scheme of texts that name none. Even with the scheme PLAIN, a placeholder is no password.
func ParseStored(text, scheme string) (Secret, error) {
	unlocked := trimShadowLock(text)
	switch {
	case unlocked == "", LooksHashed(unlocked):
		return ParseSecret(text)
	case IsMissingPassword(text), IsLockMark(text):
		return Secret{}, errPlaceholder
	case scheme == "":
		return ParseSecret(text)
	}
	prefix := "{" + scheme + "}"
	if unlocked != text {
		secret, err := ParseSecret(prefix + unlocked)
		if err == nil && secret.Hash != "" { // a password in plain text may begin with the mark
			return secret.Lock(), nil
		}
	}
	return ParseSecret(prefix + text)
}
