package sieve

// NotifyMethods are the URI schemes that notify accepts (RFC 5804 §1.7). Do not change the slice.
var NotifyMethods = []string{"mailto"}

// A Description lists the actions that a script contains, whether or not a mail reaches them. It
// leaves out those of included scripts, and those within "if false", by which Roundcube disables a rule.
// No list has an element twice.
type Description struct {
	Redirects     []Target
	Notifications []Target
	Vacation      bool
	Includes      []Include
	// Mailboxes are those of fileinto whose names have no variable.
	Mailboxes []Mailbox
	// LineNotUTF8 is the line on which the first string in another encoding begins, or 0. Such a string matches
	// no decoded header, and is garbled in a reply.
	LineNotUTF8 int
}

// Sends reports whether the script needs an MTA.
func (d Description) Sends() bool {
	return len(d.Redirects) > 0 || len(d.Notifications) > 0 || d.Vacation
}

// A Target is a recipient of redirect or notify.
type Target struct {
	// Address is the address alone. With Variable it is the argument as the script has it.
	Address string
	// Variable means that a variable decides, so mail can go to any address.
	Variable bool
}

// An Include is a script that another one includes (RFC 6609).
type Include struct {
	Name     string
	Global   bool
	Optional bool
}

// A Mailbox is a destination of fileinto.
type Mailbox struct {
	Name   string
	Use    string // the argument of :specialuse, or ""
	Create bool
}

// listed is an element of one list of a Description.
type listed struct {
	list, element any
}

// describe adds an element to a list of the script's description, unless it is there.
func describe[T comparable](c *compiler, list *[]T, element T) {
	key := listed{list, element}
	if !c.described[key] && !c.isDisabled {
		c.described[key] = true
		*list = append(*list, element)
	}
}
