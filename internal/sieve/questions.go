package sieve

import (
	"strings"

	"github.com/starling-mail/starling/internal/base/version"
)

type questionKind uint8

const (
	askMailboxExists questionKind = iota
	askSpecialUse
	askSeen
)

// A question is a call of the Host.
type question struct {
	kind    questionKind
	subject string // a mailbox or a key
	use     string
}

// ask returns the Host's answer. A run asks each question only once, so its tests agree.
func (r *run) ask(q question) bool {
	answer, known := r.answers[q]
	if known || !r.spend(questionSteps) {
		return answer
	}
	var err error
	switch q.kind {
	case askMailboxExists:
		answer, err = r.mail.Host.MailboxExists(q.subject)
	case askSpecialUse:
		answer, err = r.mail.Host.HasSpecialUse(q.subject, q.use)
	case askSeen:
		answer, err = r.mail.Host.Seen(q.subject)
	}
	if r.abort(err) {
		return false
	}
	if r.answers == nil {
		r.answers = map[question]bool{}
	}
	r.answers[q] = answer
	return answer
}

// mailboxExists compiles the test of RFC 5490 §3.1.
func (c *compiler) mailboxExists(a *arguments) test {
	names := a.list("mailboxes")
	return func(r *run) bool {
		for _, name := range r.expandAll(names) {
			if !r.ask(question{kind: askMailboxExists, subject: name}) {
				return false
			}
		}
		return true
	}
}

// specialUseExists compiles the test of RFC 8579 §3.
func (c *compiler) specialUseExists(a *arguments) test {
	var mailbox template
	hasMailbox := len(a.rest) > 1
	if hasMailbox {
		mailbox = a.string("mailbox")
	}
	uses := a.list("special-use attributes")
	for _, use := range uses {
		c.checkSpecialUse(use)
	}
	return func(r *run) bool {
		name := r.expand(mailbox)
		if hasMailbox && name == "" {
			return false
		}
		for _, use := range r.expandAll(uses) {
			if !r.ask(question{kind: askSpecialUse, subject: name, use: use}) {
				return false
			}
		}
		return true
	}
}

func (c *compiler) checkSpecialUse(use template) {
	name, hasBackslash := strings.CutPrefix(use.written, `\`)
	if use.isConstant() && !(hasBackslash && isAtom(name)) {
		c.fail(`%.40q is not a special-use attribute, such as "\\Junk"`, use.written)
	}
}

// environment compiles the test of RFC 5183 §4.
func (c *compiler) environment(a *arguments) test {
	m := a.matcher()
	name := a.string("item")
	a.keys(m)
	return func(r *run) bool {
		item, known := r.mail.environmentItem(r.expand(name))
		switch {
		case !known:
			return false
		case item == "" && m.kind == matchCount:
			return m.test(r, nil)
		default:
			return m.testOne(r, item)
		}
	}
}

// environmentItem returns an item of RFC 5183 §4.1, and false if it is unknown.
func (m *Mail) environmentItem(name string) (string, bool) {
	switch lower(name) {
	case "host":
		return m.Hostname, m.Hostname != ""
	case "domain":
		_, domain, _ := strings.Cut(m.Hostname, ".")
		return domain, m.Hostname != ""
	case "location":
		return "MDA", true
	case "phase":
		return "during", true
	case "name":
		return "Starling", true
	case "version":
		return version.Release, true
	}
	return "", false
}
