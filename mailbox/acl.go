package mailbox

import "strings"

// Anyone is the group of all users.
const Anyone = "anyone"

// A Grantee is a user or a group that has rights on a mailbox. One of the fields is zero.
type Grantee struct {
	User AccountID
	// Group is Anyone, a domain such as "@example.org", which stands for all its users, or "$" and
	// the name of a group whose members an administrator has chosen. It can also be an alias, which
	// stands for its user, or a name without a user: the first user who logs in with this name gets the
	// rights.
	Group string
}

// A Grant gives rights on one mailbox to a user or a group.
type Grant struct {
	Mailbox   ID
	Owner     AccountID // the account that has the mailbox
	OwnerName string    // login name
	To        Grantee
	ToName    string // login name, or the name of the group
	Rights    Rights
}

// A Member is a user in a group with a name like "$team".
type Member struct {
	Group string
	User  AccountID
	Name  string // login name
}

// An ACL has all rights that the users of a store have on mailboxes of other users.
type ACL struct {
	Grants  []Grant
	Members []Member
}

// A RightsChange changes the rights of one grantee on one mailbox. First the rights in Remove are
// taken away, then those in Add are given.
type RightsChange struct {
	Mailbox     ID
	Owner       AccountID // the account that has the mailbox
	To          Grantee
	Remove, Add Rights
}

// maxGroupName is the length of the longest name of a group, in bytes.
const maxGroupName = 255

// CheckGroup returns an Error of kind Cannot if name is not the name of a group.
func CheckGroup(name string) error {
	if name == Anyone || isNamedGroup(name) {
		return nil
	}
	const text = `the name of a group is "anyone", "@" and a domain, or "$" and a name without spaces`
	return &Error{Kind: Cannot, Op: "read group", Text: text}
}

// isNamedGroup reports whether name is "@" or "$", followed by a valid word.
func isNamedGroup(name string) bool {
	if len(name) < 2 || len(name) > maxGroupName {
		return false
	}
	sign, word := name[0], name[1:]
	return (sign == '@' || sign == '$') && !strings.ContainsAny(word, "@$ ") && CheckName(name) == nil
}

// IsGroup reports whether name belongs to a group and not to a user. Users whose name begins with
// "@" or "$" cannot get rights on mailboxes of others.
func IsGroup(name string) bool {
	return name == Anyone || strings.HasPrefix(name, "@") || strings.HasPrefix(name, "$")
}
