package filters

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/sieve"
	"github.com/starling-mail/starling/mailbox"
)

// A RunnerStore has the methods of mailstore.Store that a Runner needs.
type RunnerStore interface {
	Reader
	EntryStore
}

// A Runner runs the site's rules and the users' filters. A run changes nothing. Any number of goroutines may use it.
type Runner struct {
	store    RunnerStore
	site     atomic.Pointer[Site]
	cache    cache
	slots    *Slots // for large mails
	failures failureLog
}

// NewRunner returns a Runner without site rules.
func NewRunner(store RunnerStore) *Runner {
	r := &Runner{store: store, slots: NewSlots()}
	r.SetSite(Site{})
	return r
}

// SetSite replaces the site's rules for later runs.
func (r *Runner) SetSite(site Site) {
	r.site.Store(&site)
	r.failures.lastOfSite.Store(nil)
}

// History returns the keys that scripts test, and that a delivery must record.
func (r *Runner) History() History { return History{r.store} }

// Applies reports whether Run could do anything but keep the mail.
func (r *Runner) Applies(to mailstore.Recipient) bool {
	site := r.site.Load()
	return site.Before.exist() || site.After.exist() || to.Filter != mailstore.FilterDigest{}
}

// Mailboxes answers the questions of sieve.Host about the mailboxes of a recipient.
type Mailboxes interface {
	MailboxExists(name string) (bool, error)
	HasSpecialUse(mailbox, use string) (bool, error)
}

// Run runs sieve.before. If that keeps the mail, the recipient's script and settings, and then sieve.after, decide
// what this means. A large mail may wait for other large ones, but not once stop is closed. Its errors defer the mail.
func (r *Runner) Run(ctx context.Context, stop <-chan struct{}, to mailstore.Recipient, m sieve.Mail, mailboxes Mailboxes) (Plan, error) {
	slot := slot{slots: r.slots}
	defer slot.release()
	m.BeforeLargeRead = func() error { return slot.take(ctx, stop) }
	h := host{Mailboxes: mailboxes, ctx: ctx, mail: m, history: r.History(), account: to.User.Account}
	site := r.site.Load()

	before, err := h.runSiteRules(site.Before, "sieve.before", "site ")
	if err != nil || !before.keeps() {
		return before, err
	}
	// Runs have no effects, so sieve.after can tell whether the mail is spam before its turn has come.
	after, err := h.runSiteRules(site.After, "sieve.after", "after ")
	if err != nil {
		return Plan{}, err
	}
	isSpam, err := h.treatsAsSpam(after)
	if err != nil {
		return Plan{}, err
	}
	if to.Filter != (mailstore.FilterDigest{}) {
		h.program, err = r.cache.load(ctx, r.store, to.User.Account, to.Filter)
		if err != nil {
			return Plan{}, err
		}
	}
	own, err := h.runFilter(isSpam)
	if err != nil {
		return Plan{}, err
	}
	plan := before.replaceKeep(own.followedBy(after))
	if isSpam {
		plan.Vacation = nil // that of the site
	}
	if len(before.Faults)+len(after.Faults) > 0 { // the mail may be spam
		plan = plan.onlyStoring()
	}
	return plan, nil
}

// A host runs the scripts for one delivery, and implements sieve.Host.
type host struct {
	Mailboxes
	ctx       context.Context
	mail      sieve.Mail
	history   History
	account   mailbox.AccountID
	keyPrefix string
	program   program
}

// runSiteRules runs the rules of a setting. keyPrefix makes their duplicate independent of other scripts.
func (h host) runSiteRules(rules SiteRules, setting, keyPrefix string) (Plan, error) {
	if !rules.exist() {
		return keepOnly(), nil
	}
	h.keyPrefix = keyPrefix
	plan, err := h.run(sieve.SiteRules, compiled{name: setting, script: rules.script, err: rules.Err})
	for i := range plan.Seen {
		plan.Seen[i].Key = keyPrefix + plan.Seen[i].Key
	}
	return plan, err
}

// runFilter runs the script and the settings of the recipient.
func (h host) runFilter(isSpam bool) (Plan, error) {
	script, err := h.runScript()
	if err != nil {
		return Plan{}, err
	}
	settings, err := h.runSettings(script)
	if err != nil {
		return Plan{}, err
	}
	switch {
	case !isSpam:
		return script.withSettings(settings), nil
	case slices.ContainsFunc(script.Copies, namesInbox): // the user wants this mail
		return script.withSettings(settings).withoutAnswers(), nil
	}
	settings.Copies = keepOnly().Copies // no forwarding takes the place of the copy
	return script.withSettings(settings).withoutAnswers().withoutForwarding(), nil
}

func (h host) runScript() (Plan, error) {
	if h.program.active == "" {
		return keepOnly(), nil
	}
	return h.run(sieve.UserScript, h.program.scripts[h.program.active])
}

// runSettings runs the settings, unless the plan of the user's script gets rid of the mail.
func (h host) runSettings(script Plan) (Plan, error) {
	if h.program.settings == nil {
		return keepOnly(), nil
	}
	isWanted := len(script.Copies) == 0 && len(script.Redirects) > 0
	for _, c := range script.Copies {
		isUnwanted, err := h.filesInto(c, imap.MailboxAttrJunk, imap.MailboxAttrTrash)
		if err != nil {
			return Plan{}, err
		}
		isWanted = isWanted || !isUnwanted
	}
	if !isWanted {
		return keepOnly(), nil
	}
	return h.run(sieve.UserSettings, *h.program.settings)
}

// treatsAsSpam reports whether the plan of sieve.after discards or rejects the mail, or files it as spam.
func (h host) treatsAsSpam(after Plan) (bool, error) {
	if after.Dropped != (sieve.Origin{}) {
		return true, nil
	}
	for _, c := range after.Copies {
		isSpam, err := h.filesInto(c, imap.MailboxAttrJunk)
		if isSpam || err != nil {
			return isSpam, err
		}
	}
	return false, nil
}

// usualNames are those by which clients go if no mailbox has a special use.
var usualNames = map[imap.MailboxAttr][]string{
	imap.MailboxAttrJunk:  {"Junk", "Spam"},
	imap.MailboxAttrTrash: {"Trash"},
}

// filesInto reports whether a copy goes to a mailbox with one of these uses.
func (h host) filesInto(c sieve.Copy, uses ...imap.MailboxAttr) (bool, error) {
	if isKeep(c) {
		return false, nil
	}
	spellings := Spellings(c.Mailbox)
	isSpelling := func(name string) bool {
		return slices.ContainsFunc(spellings, func(spelling string) bool { return strings.EqualFold(spelling, name) })
	}
	for _, use := range uses {
		if strings.EqualFold(c.Use, string(use)) || slices.ContainsFunc(usualNames[use], isSpelling) {
			return true, nil
		}
		hasUse, err := h.HasSpecialUse(cmp.Or(c.Mailbox, mailbox.Inbox), string(use))
		if hasUse || err != nil {
			return hasUse, err
		}
	}
	return false, nil
}

// run runs one script. A faulty one keeps the mail (RFC 5228 §2.10.6).
func (h host) run(source sieve.Source, c compiled) (Plan, error) {
	fault := c.err
	if fault == nil {
		m := h.mail
		m.Host = h
		m.Main = sieve.Origin{Source: source, Script: c.name}
		result, err := c.script.Run(m)
		_, isFault := errors.AsType[*sieve.Error](err)
		if !isFault {
			return Plan{Result: result}, err
		}
		fault = err
	}
	plan := keepOnly()
	plan.Faults = []Fault{{Source: source, Script: c.name, Err: fault}}
	return plan, nil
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
