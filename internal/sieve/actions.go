package sieve

import (
	"cmp"
	"slices"
	"strings"
)

// MaxRecipients limits the addresses of a script's redirects and notifications together, for one mail.
const MaxRecipients = 32

const (
	maxCopies = 32
	// addressSteps is the cost of parsing an address, besides its bytes.
	addressSteps = 200
)

// keep compiles the action of RFC 5228 §4.3.
func (c *compiler) keep(a *arguments) command {
	flags := a.tagList("flags")
	return func(r *run) {
		r.store(Copy{Flags: r.flagsOfCopy(flags)})
		r.keepCancelled = true
	}
}

// fileInto compiles the action of RFC 5228 §4.1.
func (c *compiler) fileInto(a *arguments) command {
	flags := a.tagList("flags")
	keeps := a.has("copy")
	create := a.has("create")
	use := a.tagString("specialuse")
	if use.written != "" {
		c.checkSpecialUse(use)
	}
	name := a.string("mailbox")
	if name.isConstant() && name.written != "" {
		describe(c, &c.script.description.Mailboxes, Mailbox{Name: name.written, Use: use.written, Create: create})
	}
	return func(r *run) {
		stored := Copy{Mailbox: r.expand(name), Use: r.expand(use), Flags: r.flagsOfCopy(flags)}
		if stored.Mailbox != "" { // otherwise it is a keep
			stored.Written = name.written
			stored.Create = create
		}
		r.store(stored)
		r.keepCancelled = r.keepCancelled || !keeps
	}
}

// flagsOfCopy returns the flags of :flags, or else those of the internal variable (RFC 5232 §5).
func (r *run) flagsOfCopy(flags []template) []string {
	if flags == nil {
		return r.parseFlags(r.flags)
	}
	return r.parseFlags(r.expandAll(flags)...)
}

func (r *run) store(stored Copy) {
	r.spend(len(r.result.Copies) * (1 + len(stored.Mailbox)/scanBytes))
	stored.Origin = r.origin()
	r.result.addCopy(stored)
	if len(r.result.Copies) > maxCopies {
		r.fail("the mail is filed into more than %d mailboxes", maxCopies)
	}
	r.checkRejection()
}

func (r *run) addImplicitKeep() {
	r.result.addCopy(Copy{Flags: parseFlags(r.flags)})
}

// addCopy adds a copy, or replaces the one for the same mailbox: the last flags count
// (RFC 5232 §3). Only the caller of Run knows whether keep means INBOX.
func (result *Result) addCopy(stored Copy) {
	i := slices.IndexFunc(result.Copies, func(old Copy) bool {
		bothInbox := strings.EqualFold(old.Mailbox, "INBOX") && strings.EqualFold(stored.Mailbox, "INBOX")
		return (old.Mailbox == stored.Mailbox || bothInbox) && strings.EqualFold(old.Use, stored.Use)
	})
	if i < 0 {
		result.Copies = append(result.Copies, stored)
		return
	}
	stored.Create = stored.Create || result.Copies[i].Create
	result.Copies[i] = stored
}

// discard compiles the action of RFC 5228 §4.4.
func (c *compiler) discard(*arguments) command {
	return func(r *run) {
		r.keepCancelled = true
		r.result.Dropped = cmp.Or(r.result.Dropped, r.origin())
	}
}

// redirect compiles the action of RFC 5228 §4.2.
func (c *compiler) redirect(a *arguments) command {
	keeps := a.has("copy")
	to := a.string("address")
	target := Target{Address: to.written, Variable: true}
	if to.isConstant() {
		address, err := parseAddress(to.written)
		c.check(err)
		target = Target{Address: address}
	}
	describe(c, &c.script.description.Redirects, target)
	return func(r *run) {
		text := r.expand(to)
		r.spend(addressSteps + 4*len(text))
		address, err := parseAddress(text)
		if err != nil {
			r.fail("%v", err)
			return
		}
		r.result.AddRedirect(Redirect{To: address, Origin: r.origin()})
		r.keepCancelled = r.keepCancelled || !keeps
		r.checkRecipients()
		r.checkRejection()
	}
}

func (r *run) checkRecipients() {
	if len(r.result.Redirects)+len(r.result.notified()) > MaxRecipients {
		r.fail("redirects and notifications go to more than %d addresses", MaxRecipients)
	}
}

// reject compiles the actions of RFC 5429 §2.
func (c *compiler) reject(a *arguments) command {
	reason := a.string("reason")
	return func(r *run) {
		if r.result.Rejection != nil {
			r.fail("the mail is rejected twice")
		}
		r.result.Rejection = new(r.expand(reason))
		r.result.Dropped = r.origin()
		r.keepCancelled = true
		r.checkRejection()
	}
}

// checkRejection fails for actions that contradict a rejection (RFC 5429 §2.4).
func (r *run) checkRejection() {
	switch result := &r.result; {
	case result.Rejection == nil:
	case result.Copies != nil:
		r.fail("a rejected mail cannot also be kept or filed")
	case result.Redirects != nil:
		r.fail("a rejected mail cannot also be redirected")
	case result.Vacation != nil:
		r.fail("a rejected mail cannot also get a vacation reply")
	}
}
