package filters

import (
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/sieve"
)

// A compiled is a script, or the reason why it does not compile.
type compiled struct {
	name   string
	script *sieve.Script
	err    error
}

// maxIncludingMemory is the size of compiled scripts, in bytes, after which no further one is included. A short
// script can compile to 20 MB, so the whole program still fits into cacheSize.
const maxIncludingMemory = 12 << 20

// compileActive returns the active script, followed by all scripts that it includes, directly or not.
func (s Scripts) compileActive() []compiled {
	if !s.has(s.Active) {
		return nil
	}
	list := []compiled{{name: s.Active}}
	isListed := map[string]bool{s.Active: true}
	memory := 0
	for i := 0; i < len(list); i++ {
		if memory > maxIncludingMemory {
			list[i].err = &sieve.Error{Line: 1, Text: "the included scripts need too much memory together"}
			continue
		}
		script, err := sieve.Compile(s.Texts[list[i].name])
		if err != nil {
			list[i].err = err
			continue
		}
		list[i].script = script
		memory += script.Memory()
		for _, include := range script.Describe().Includes {
			if !include.Global && s.has(include.Name) && !isListed[include.Name] {
				isListed[include.Name] = true
				list = append(list, compiled{name: include.Name})
			}
		}
	}
	return list
}

// describeActive returns the descriptions of the scripts that can run.
func (s Scripts) describeActive() []sieve.Description {
	var list []sieve.Description
	for _, c := range s.compileActive() {
		if c.err == nil {
			list = append(list, c.script.Describe())
		}
	}
	return list
}

// AnyAddress stands in Forwardings for an address that a variable decides.
const AnyAddress = "any address"

// Forwardings are the ways in which an active script or the settings tell others about the user's mail.
type Forwardings struct {
	// Addresses get redirects or notifications. They are sorted, and may contain AnyAddress.
	Addresses []string `json:"addresses,omitempty"`
	Vacation  bool     `json:"vacation,omitempty"` // senders get a reply
}

// IsZero reports whether nothing is sent.
func (f Forwardings) IsZero() bool { return len(f.Addresses) == 0 && !f.Vacation }

// String returns a list such as "ann@example.com, any address, vacation reply".
func (f Forwardings) String() string {
	list := slices.Clone(f.Addresses)
	if f.Vacation {
		list = append(list, "vacation reply")
	}
	return strings.Join(list, ", ")
}

// With returns the union of two values.
func (f Forwardings) With(other Forwardings) Forwardings {
	addresses := slices.Concat(f.Addresses, other.Addresses)
	slices.Sort(addresses)
	return Forwardings{Addresses: slices.Compact(addresses), Vacation: f.Vacation || other.Vacation}
}

// Forwardings returns those of the settings, the active script and the scripts that it includes.
func (s Scripts) Forwardings() Forwardings {
	settings := Forwardings{Addresses: s.Settings.Forwarding.To, Vacation: s.Settings.Vacation.IsPending()}
	all := Forwardings{}.With(settings)
	for _, f := range s.ForwardingsByScript() {
		all = all.With(f)
	}
	return all
}

// ForwardingsByScript returns those of the active script and of each script that it includes, whether or not a mail
// reaches their commands. It leaves out the scripts that have none.
func (s Scripts) ForwardingsByScript() map[string]Forwardings {
	byScript := make(map[string]Forwardings)
	for _, c := range s.compileActive() {
		if c.err == nil && c.script.Describe().Sends() {
			byScript[c.name] = forwardingsOf(c.script.Describe())
		}
	}
	return byScript
}

func forwardingsOf(description sieve.Description) Forwardings {
	f := Forwardings{Vacation: description.Vacation}
	for _, target := range slices.Concat(description.Redirects, description.Notifications) {
		if target.Variable {
			f.Addresses = append(f.Addresses, AnyAddress)
		} else {
			f.Addresses = append(f.Addresses, target.Address)
		}
	}
	return Forwardings{}.With(f) // sorted
}

// Mailboxes returns the destinations of fileinto in the active script and the scripts that it includes,
// except those with variables.
func (s Scripts) Mailboxes() []sieve.Mailbox {
	var list []sieve.Mailbox
	isListed := make(map[sieve.Mailbox]bool)
	for _, description := range s.describeActive() {
		for _, box := range description.Mailboxes {
			if !isListed[box] {
				isListed[box] = true
				list = append(list, box)
			}
		}
	}
	return list
}
