package semantics

import (
	"math"

	"github.com/starling-mail/starling/mailbox"
)

// MaxAdopted is the highest UIDVALIDITY that a mailbox can take over from another server. Later
// mailboxes of the account need higher values.
const MaxAdopted = math.MaxUint32 - 1<<16

// CheckAdopted returns an error of kind Cannot unless a mailbox can take over this UIDVALIDITY.
func CheckAdopted(op string, validity uint32) error {
	switch {
	case validity == 0:
		return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "UIDVALIDITY must not be 0"}
	case validity > MaxAdopted:
		return &mailbox.Error{Kind: mailbox.Cannot, Op: op, Text: "the UIDVALIDITY is too high: new mailboxes need higher values"}
	}
	return nil
}

// CheckUIDValidity returns an error of kind Limit if next, the account's next UIDVALIDITY, exceeds
// 32 bits.
func CheckUIDValidity(op string, next int64) error {
	if next > math.MaxUint32 {
		return &mailbox.Error{Kind: mailbox.Limit, Op: op, Text: "the account has no UIDVALIDITY left"}
	}
	return nil
}
