package transfer

import (
	"fmt"
	"slices"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// authenticated is the identifier of all users who have logged in.
const authenticated = "authenticated"

// reservedNames look like login names, but are none at Courier, which lists the first in each ACL.
var reservedNames = []string{"administrators", "anonymous", "authuser"}

// maxACLEntries limits the work of NarrowRights, which compares all pairs of entries.
const maxACLEntries = 10_000

// An entryKind says whom an ACL entry is for. In Dovecot, a matching entry replaces those of lower kinds.
type entryKind uint8

const (
	forAnyone entryKind = iota
	forAuthenticated
	forGroup
	forUser
	forOverridingGroup
)

// An ACLEntry is an entry in the ACL of a folder on another server.
type ACLEntry struct {
	identifier string // as the server writes it
	kind       entryKind
	user       string // for forUser
	negative   bool   // it takes its rights away
	global     bool   // it is in Dovecot's configuration, and replaces the folder's own entries
	rights     mailbox.Rights
}

// NewACLEntry returns an entry of a response to GETACL (RFC 4314 §2). It knows the identifiers of Dovecot,
// Cyrus and Courier.
func NewACLEntry(identifier string, rights mailbox.Rights) ACLEntry {
	e := ACLEntry{identifier: identifier, rights: rights}
	name := identifier
	name, e.negative = strings.CutPrefix(name, "-")
	name, e.global = strings.CutPrefix(name, "#")
	switch {
	case name == mailbox.Anyone:
		e.kind = forAnyone
	case name == authenticated:
		e.kind = forAuthenticated
	case strings.HasPrefix(name, "!$"):
		e.kind = forOverridingGroup
	case mailbox.IsGroup(name), strings.HasPrefix(name, "group:"), strings.HasPrefix(name, "group="):
		e.kind = forGroup
	case slices.Contains(reservedNames, name):
		e.kind = forGroup
	default:
		e.kind = forUser
		e.user = name
	}
	return e
}

// isImportable reports whether the entry can become a Grant. Only the other server knows the members of its
// groups. The name of a user must not read as another identifier.
func (e ACLEntry) isImportable() bool {
	if e.negative || e.global {
		return false
	}
	if e.kind == forUser {
		return e.user != "" && NewACLEntry(e.user, 0) == ACLEntry{identifier: e.user, kind: forUser, user: e.user}
	}
	return e.kind == forAnyone || e.kind == forAuthenticated
}

// leaves returns the rights of the importable entry other that all its users keep in spite of e.
func (e ACLEntry) leaves(other ACLEntry) mailbox.Rights {
	forDifferentUsers := e.kind == forUser && other.kind == forUser && !strings.EqualFold(e.user, other.user)
	switch {
	case forDifferentUsers:
		return other.rights
	case e.negative:
		return other.rights &^ e.rights
	case e.global || e.kind > other.kind:
		return other.rights & e.rights
	}
	return other.rights
}

// A Grant gives rights on a mailbox.
type Grant struct {
	Who    string // "anyone", "authenticated", or a login name at the source; see Guests
	Rights mailbox.Rights
}

// NarrowRights converts the ACL of a folder into grants that give nobody more rights than the ACL does. The
// result leftOut names the rights that are lost, each with the reason. entries must lack those of the owner.
//
// Here a user has the sum of all grants. Other servers have exceptions: negative entries, and in Dovecot
// entries that replace more general ones. So a grant keeps only the rights that no exception takes from any
// of its users.
func NarrowRights(entries []ACLEntry) (grants []Grant, leftOut []string) {
	if len(entries) > maxACLEntries {
		return nil, []string{fmt.Sprintf("all (more than %d entries)", maxACLEntries)}
	}
	for _, e := range entries {
		if e.negative || e.rights == 0 {
			continue
		}
		if !e.isImportable() {
			leftOut = append(leftOut, fmt.Sprintf("%s of %s (only the old server knows this identifier)", e.rights, e.identifier))
			continue
		}
		rights, exceptions := narrow(e, entries)
		if rights != e.rights {
			const format = "%s of %s (the exception for %s cannot be kept)"
			leftOut = append(leftOut, fmt.Sprintf(format, e.rights&^rights, e.identifier, strings.Join(exceptions, " and ")))
		}
		if rights != 0 {
			grants = append(grants, Grant{Who: e.grantee(), Rights: rights})
		}
	}
	return grants, leftOut
}

// narrow returns the rights of e that all entries leave, and the identifiers of the first entries that take
// the others away.
func narrow(e ACLEntry, entries []ACLEntry) (rights mailbox.Rights, exceptions []string) {
	for _, other := range entries {
		left := other.leaves(e)
		if left != e.rights {
			e.rights = left
			exceptions = append(exceptions, other.identifier)
		}
	}
	return e.rights, slices.Compact(exceptions)
}

// grantee returns Grant.Who for an importable entry.
func (e ACLEntry) grantee() string {
	switch e.kind {
	case forAnyone:
		return mailbox.Anyone
	case forAuthenticated:
		return authenticated
	}
	return e.user
}
