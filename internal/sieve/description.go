package sieve

// NotifyMethods are the URI schemes that notify accepts (RFC 5804 §1.7). Do not change the slice.
var NotifyMethods = []string{"mailto"}

// A Description lists the actions that a script contains, whether or not a mail reaches them. It
// leaves out those of included scripts. No list has an element twice.
type Description struct {
	Redirects     []Target
	Notifications []Target
	Vacation      bool
	Includes      []Include
	// Mailboxes are those of fileinto whose names have no variable.
	Mailboxes []Mailbox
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

// Describe returns the description of the script. Do not change its slices.
func (s *Script) Describe() Description {
	var d Description
	var walk func([]*node)
	walk = func(list []*node) {
		for _, n := range list {
			switch n.name {
			case "redirect":
				d.Redirects = append(d.Redirects, Target{n.args[0].strings[0], len(s.constants(n.args[0])) == 0})
			case "vacation":
				d.Vacation = true
			case "include":
				d.Includes = append(d.Includes, Include{n.args[0].strings[0], n.has("global"), n.has("optional")})
			case "fileinto":
				for _, name := range s.constants(n.args[0]) {
					d.Mailboxes = append(d.Mailboxes, Mailbox{name, n.text("specialuse"), n.has("create")})
				}
			}
			walk(n.block)
		}
	}
	walk(s.commands)
	return d
}

// Memory returns an estimate of the bytes that the compiled script occupies.
func (s *Script) Memory() int {
	return 2000 * (1 + len(s.commands))
}

// MaxScriptSize is the length in bytes of the longest script that Compile accepts.
const MaxScriptSize = 256 << 10
