package grant

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/lazy"
	"github.com/starling-mail/starling/mailbox"
)

const damagedDetail = "the stored grant is damaged"

// placeholderPrefix and the account name a damaged entry whose user is unknown.
const placeholderPrefix = "damaged-"

// userMember matches the user in the remains of a record.
var userMember = lazy.Regexp(`"user":("(?:[^"\\]|\\.)*")`)

// damagedRecord returns the record that stands for an entry that cannot be decoded.
func damagedRecord(account mailbox.AccountID, value []byte) *record {
	match := userMember().FindSubmatch(value)
	if match != nil {
		var user string
		err := json.Unmarshal(match[1], &user)
		if err == nil && accountOf(user) == account {
			return &record{User: user, damaged: true}
		}
	}
	return &record{User: placeholderPrefix + account.String(), damaged: true}
}

// IsPlaceholder reports whether a name has the form with which List shows a damaged grant whose user
// is unknown. Remove accepts such a name, which must not be normalised.
func IsPlaceholder(name string) bool {
	_, ok := parsePlaceholder(name)
	return ok
}

func parsePlaceholder(name string) (account mailbox.AccountID, ok bool) {
	digits, found := strings.CutPrefix(name, placeholderPrefix)
	id, err := hex.DecodeString(digits)
	if !found || err != nil || len(id) != len(account) {
		return account, false
	}
	return mailbox.AccountID(id), true
}

// placeholderStatus returns the status of a damaged grant whose user is unknown.
func placeholderStatus(name string) Status {
	const remedy = `Run "imapd oauth remove %s". Its user is unknown, and is told at the next login to sign in again.`
	st := Status{User: name}
	st.setFailure(&Failure{State: Missing, User: name, Detail: damagedDetail})
	st.Remedy = fmt.Sprintf(remedy, display.ShellWord(name))
	return st
}
