package clientstage

import (
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

const (
	// knownFor is how long a success makes a client known. Devices with an old password may fail for
	// months, and must become unknown clients.
	knownFor = 24 * time.Hour
	// maxKnown limits each table of known clients. On larger nodes the latest ones are a sample.
	maxKnown = 10_000
	// sharedFrom is the number of users from which an address is that of a gateway, a webmail server
	// or a load balancer. Further users are not remembered.
	sharedFrom = 3
)

// known has the clients that have lately logged in or got mail. Unknown clients cannot add to it.
type known struct {
	seed       maphash.Seed
	logins     lru.Map[string, knownLogin] // by the name as clients send it, in lower case
	addresses  lru.Map[netip.Addr, knownAddress]
	recipients lru.Map[string, Recipient]
}

type knownLogin struct {
	user        string
	fingerprint uint16 // too short to reveal the password
	at          time.Time
}

type knownAddress struct {
	users []string
	at    time.Time
}

// fingerprint identifies the credentials of a login. Tokens and proofs change with each login, so
// the address stands in for them.
func (k *known) fingerprint(a Attempt) uint16 {
	if a.Password == "" {
		return uint16(maphash.Comparable(k.seed, AddressKey(a.Address)))
	}
	return uint16(maphash.String(k.seed, a.Password))
}

// An unknownLogin is a name at an address.
type unknownLogin struct {
	address netip.Addr
	name    uint64 // a hash, since users also type their password there
}

// unknownLoginOf leaves out the domain, because a user may try the name with and without it.
func (k *known) unknownLoginOf(a Attempt) unknownLogin {
	localPart, _, _ := strings.Cut(strings.ToLower(a.User), "@")
	return unknownLogin{AddressKey(a.Address), maphash.String(k.seed, localPart)}
}

// addLogin remembers a successful login of user.
func (k *known) addLogin(a Attempt, user string, now time.Time) {
	*k.logins.Limited(strings.ToLower(a.User), maxKnown) = knownLogin{user, k.fingerprint(a), now}

	address := k.addresses.Limited(AddressKey(a.Address), maxKnown)
	if now.Sub(address.at) > knownFor {
		address.users = nil
	}
	address.at = now
	if len(address.users) < sharedFrom && !slices.Contains(address.users, user) {
		address.users = append(address.users, user)
	}
}

// addRecipient remembers a delivery, and returns the recipient's entry.
func (k *known) addRecipient(user string, delivered time.Time) *Recipient {
	entry := k.recipients.Limited(user, maxKnown)
	if delivered.After(entry.Delivered) {
		entry.Delivered = delivered
	}
	return entry
}

// userOf returns the user who has last logged in with the credentials of a, or "".
func (k *known) userOf(a Attempt, now time.Time) string {
	login := k.logins.Get(strings.ToLower(a.User))
	if a.User == "" || login == nil || login.fingerprint != k.fingerprint(a) || now.Sub(login.at) > knownFor {
		return ""
	}
	return login.user
}

// usersAt returns up to sharedFrom users who have logged in from an address.
func (k *known) usersAt(address netip.Addr, now time.Time) []string {
	found := k.addresses.Get(AddressKey(address))
	if found == nil || now.Sub(found.at) > knownFor {
		return nil
	}
	return found.users
}

// firstUserAt returns one of the users who have logged in from an address, or "".
func (k *known) firstUserAt(address netip.Addr, now time.Time) string {
	users := k.usersAt(address, now)
	if len(users) == 0 {
		return ""
	}
	return users[0]
}

// hasRecipient reports whether a user has got mail or has logged in, perhaps without the domain.
func (k *known) hasRecipient(user string, now time.Time) bool {
	recipient := k.recipients.Get(user)
	if recipient != nil && now.Sub(recipient.Delivered) <= knownFor {
		return true
	}
	localPart, _, _ := strings.Cut(user, "@")
	return k.hasLogin(user, now) || k.hasLogin(localPart, now)
}

func (k *known) hasLogin(name string, now time.Time) bool {
	login := k.logins.Get(name)
	return login != nil && now.Sub(login.at) <= knownFor
}
