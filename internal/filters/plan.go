package filters

import (
	"cmp"
	"slices"
	"strings"

	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// A Plan has the actions of the site's rules, the user's script and the user's settings together.
type Plan struct {
	sieve.Result
	// Faults has an error for each script that has failed, and has therefore kept the mail.
	Faults []Fault
	// Withheld is the reason why the mail is not forwarded, answered or discarded as a script has asked, or "".
	Withheld string

	// siteCopies is the number of Copies that sieve.before has made besides keeping the mail.
	siteCopies int
}

// The values of Plan.Withheld.
const (
	withheldFromSpam   = "sieve.after calls the mail spam"
	withheldAfterFault = "the site's rules have failed"
)

func keepOnly() Plan { return Plan{Copies: []sieve.Copy{{}}} }

func isKeep(c sieve.Copy) bool { return c.Mailbox == "" && c.Use == "" }

func namesInbox(c sieve.Copy) bool { return c.Use == "" && strings.EqualFold(c.Mailbox, mailbox.Inbox) }

func (p Plan) keeps() bool { return slices.ContainsFunc(p.Copies, isKeep) }

// Discards reports whether a discard leaves the user no copy. The site's rules may have made one.
func (p Plan) Discards() bool { return p.Dropped != sieve.Origin{} && p.Rejection == nil }

// ReliesOnRedirects reports whether the user must keep the mail unless its redirects succeed. A copy for
// the site, such as one in an archive, is no substitute.
func (p Plan) ReliesOnRedirects() bool { return len(p.Redirects) > 0 && len(p.Copies) == p.siteCopies }

// replaceKeep returns p, which keeps the mail, with the next plan in place of that copy. The copies of the next
// plan get its flags. A rejection cancels all other actions, because the mail is not accepted.
func (p Plan) replaceKeep(next Plan) Plan {
	next.Faults = slices.Concat(p.Faults, next.Faults)
	if next.Rejection != nil {
		return next
	}
	i := slices.IndexFunc(p.Copies, isKeep)
	kept := p.Copies[i]
	next.Copies = slices.Clone(next.Copies)
	for j := range next.Copies {
		c := &next.Copies[j]
		c.Origin = cmp.Or(c.Origin, kept.Origin)
		c.Flags = slices.Concat(c.Flags, kept.Flags)
	}
	next.Copies = slices.Concat(next.Copies, p.Copies[:i], p.Copies[i+1:])
	next.siteCopies = len(p.Copies) - 1
	for _, r := range p.Redirects {
		next.AddRedirect(r)
	}
	next.Notifications = slices.Concat(next.Notifications, p.Notifications)
	next.Seen = slices.Concat(next.Seen, p.Seen)
	next.Vacation = cmp.Or(next.Vacation, p.Vacation)
	next.Withheld = cmp.Or(next.Withheld, p.Withheld)
	return next
}

// followedBy returns the user's plan with that of sieve.after in place of its keep, if it has one.
func (p Plan) followedBy(after Plan) Plan {
	mustStay := len(p.Faults) > 0 && len(after.Copies) == 0 // the failed script may have had a rule for the mail
	if !p.keeps() || mustStay {
		p.Faults = slices.Concat(p.Faults, after.Faults)
		return p
	}
	if len(p.Copies) > 1 && len(after.Copies)+len(after.Redirects) == 0 { // the user has filed it too
		after = Plan{}
	}
	after.Vacation = cmp.Or(p.Vacation, after.Vacation)
	return p.replaceKeep(after)
}

// withSettings adds the plan of the settings to that of the user's script. Their reply replaces the script's.
// Without a copy, mail that the script files into other mailboxes than INBOX stays filed.
func (p Plan) withSettings(settings Plan) Plan {
	p.Faults = slices.Concat(p.Faults, settings.Faults)
	p.Vacation = cmp.Or(settings.Vacation, p.Vacation)
	for _, r := range settings.Redirects {
		p.AddRedirect(r)
	}
	if !settings.keeps() {
		p.Copies = slices.DeleteFunc(slices.Clone(p.Copies), func(c sieve.Copy) bool { return isKeep(c) || namesInbox(c) })
	}
	return p
}

// withoutAnswers returns a plan for spam that sends nothing to the sender, who is probably forged.
func (p Plan) withoutAnswers() Plan {
	if p.Vacation != nil || p.Rejection != nil {
		p.Withheld = withheldFromSpam
	}
	p.Vacation = nil
	if p.Rejection != nil {
		p.Rejection = nil
		p = p.kept()
	}
	return p
}

// withoutForwarding returns a plan for spam that tells nobody else about it.
func (p Plan) withoutForwarding() Plan {
	if len(p.Redirects)+len(p.Notifications) > 0 {
		p.Withheld = withheldFromSpam
	}
	if p.ReliesOnRedirects() {
		p = p.kept()
	}
	p.Redirects = nil
	p.Notifications = nil
	return p
}

// onlyStoring returns a plan that sends nothing, and in which the user has a copy.
func (p Plan) onlyStoring() Plan {
	stored := Plan{Copies: p.Copies, Seen: p.Seen, Faults: p.Faults, siteCopies: p.siteCopies}
	leavesNoCopy := len(p.Copies) == p.siteCopies
	if leavesNoCopy {
		stored = stored.kept()
	}
	if leavesNoCopy || p.Vacation != nil || len(p.Redirects)+len(p.Notifications) > 0 {
		stored.Withheld = withheldAfterFault
	}
	return stored
}

// kept adds the implicit keep to a plan that has no copy for the user.
func (p Plan) kept() Plan {
	p.Copies = append(keepOnly().Copies, p.Copies...)
	p.Dropped = sieve.Origin{}
	return p
}
