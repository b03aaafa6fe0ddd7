package filters

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// A RunnerStore has the methods of mailstore.Store that a Runner needs.
type RunnerStore interface {
	Reader
	EntryStore
}

// A Runner runs the site's rules and the active scripts. It changes nothing. Any number of goroutines may use it.
type Runner struct {
	store RunnerStore
	site  atomic.Pointer[SiteRules]
	cache cache
}

// NewRunner returns a Runner without site rules.
func NewRunner(store RunnerStore) *Runner {
	r := &Runner{store: store}
	r.SetSiteRules(SiteRules{})
	return r
}

// SetSiteRules replaces the rules for later runs.
func (r *Runner) SetSiteRules(rules SiteRules) { r.site.Store(&rules) }

// History returns the keys that scripts test, and that a delivery must record.
func (r *Runner) History() History { return History{r.store} }

// Applies reports whether Run could do anything but keep the mail.
func (r *Runner) Applies(to mailstore.Recipient) bool {
	site := r.site.Load()
	return site.script != nil || site.Err != nil || to.Filter != mailstore.FilterDigest{}
}

// Mailboxes answers the questions of sieve.Host about the mailboxes of a recipient.
type Mailboxes interface {
	MailboxExists(name string) (bool, error)
	HasSpecialUse(mailbox, use string) (bool, error)
}

// A Plan has the actions of the site's rules and of the user's script together.
type Plan struct {
	sieve.Result
	// Faults has an error for each script that has failed, and has therefore kept the mail.
	Faults []error

	// siteCopies is the number of Copies that the site's rules have made besides keeping the mail.
	siteCopies int
}

// ReliesOnRedirects reports whether the user must keep the mail unless its redirects succeed. A copy for
// the site, such as one in an archive, is no substitute.
func (p Plan) ReliesOnRedirects() bool { return len(p.Redirects) > 0 && len(p.Copies) == p.siteCopies }

// Run runs the site's rules. If they keep the mail, the active script of the recipient decides what that
// means. Run sets m.Host. Its errors are those of the store.
func (r *Runner) Run(ctx context.Context, to mailstore.Recipient, m sieve.Mail, mailboxes Mailboxes) (Plan, error) {
	h := host{Mailboxes: mailboxes, ctx: ctx, history: r.History(), account: to.User.Account}
	plan, err := r.runSiteRules(m, h)
	if err != nil {
		return Plan{}, err
	}
	kept := slices.IndexFunc(plan.Copies, isKeep)
	if kept < 0 || to.Filter == (mailstore.FilterDigest{}) {
		return plan, nil
	}
	h.program, err = r.cache.load(ctx, r.store, to.User.Account, to.Filter)
	if err != nil {
		return Plan{}, err
	}
	if h.program.active == "" { // since the recipient was found
		return plan, nil
	}
	m.Host = h
	own, err := run(h.program.scripts[h.program.active], m)
	if err != nil {
		return Plan{}, err
	}
	return plan.replaceKeep(kept, own), nil
}

func (r *Runner) runSiteRules(m sieve.Mail, h host) (Plan, error) {
	const name = "sieve.before"
	site := r.site.Load()
	if site.script == nil && site.Err == nil {
		return keepOnly(), nil
	}
	h.keyPrefix = "site " // a user's duplicate is independent of the site's
	m.Host = h
	plan, err := run(compiled{name: name, script: site.script, err: site.Err}, m)
	for i := range plan.Seen {
		plan.Seen[i].Key = h.keyPrefix + plan.Seen[i].Key
	}
	return plan, err
}

// run runs one script. A faulty one keeps the mail (RFC 5228 §2.10.6).
func run(c compiled, m sieve.Mail) (Plan, error) {
	fault := c.err
	if fault == nil {
		result, err := c.script.Run(m)
		_, isFault := errors.AsType[*sieve.Error](err)
		if !isFault {
			return Plan{Result: result}, err
		}
		fault = err
	}
	plan := keepOnly()
	plan.Faults = []error{fmt.Errorf("script %q: %w", c.name, fault)}
	return plan, nil
}

func keepOnly() Plan { return Plan{Copies: []sieve.Copy{{}}} }

func isKeep(c sieve.Copy) bool { return c.Mailbox == "" && c.Use == "" }

// replaceKeep returns the site's plan with the user's in place of the copy at index kept. The user's copies
// get its flags. A rejection cancels all other actions, because the mail is not accepted.
func (site Plan) replaceKeep(kept int, own Plan) Plan {
	own.Faults = slices.Concat(site.Faults, own.Faults)
	if own.Rejection != nil {
		return own
	}
	for i := range own.Copies {
		own.Copies[i].Flags = slices.Concat(own.Copies[i].Flags, site.Copies[kept].Flags)
	}
	own.Copies = slices.Concat(own.Copies, site.Copies[:kept], site.Copies[kept+1:])
	own.siteCopies = len(site.Copies) - 1
	for _, to := range site.Redirects {
		if !slices.ContainsFunc(own.Redirects, func(other string) bool { return strings.EqualFold(other, to) }) {
			own.Redirects = append(own.Redirects, to)
		}
	}
	own.Notifications = slices.Concat(own.Notifications, site.Notifications)
	own.Seen = slices.Concat(own.Seen, site.Seen)
	if own.Vacation == nil {
		own.Vacation = site.Vacation
	}
	return own
}

// A host implements sieve.Host for one run.
type host struct {
	Mailboxes
	ctx       context.Context
	history   History
	account   mailbox.AccountID
	keyPrefix string
	program   program
}

func (h host) Seen(key string) (bool, error) {
	return h.history.Has(h.ctx, h.account, h.keyPrefix+key)
}

func (h host) Script(name string, global bool) (*sieve.Script, error) {
	if global { // the site has no such scripts
		return nil, nil
	}
	c := h.program.scripts[name]
	return c.script, c.err
}
