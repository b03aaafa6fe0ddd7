package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/frontend/gate"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/director"
	"github.com/starling-mail/starling/internal/proxy/placement"
	"github.com/starling-mail/starling/internal/status"
)

// AuditOptions are the parts of a node that an Audit uses.
type AuditOptions struct {
	Config   func() *config.Config // the configuration in effect
	Names    *auth.Normalizer
	Store    Store
	Director *director.Director
	Proxy    *proxy.Proxy
	Gate     *gate.Gate
}

// An Audit compares the records of migrations with the configuration, the lookups and the files of
// "imapd migrate". It only reports, and changes no route. An audit may ask a lookup for each migrated
// user, so it runs in the background when the status needs it.
type Audit struct {
	o        AuditOptions
	requests chan chan struct{} // Serve closes each of them when the findings are up to date

	mu       sync.Mutex
	findings []disagreement // must not be modified
}

// A disagreement is a user whose mail may be at another place than the one that serves the user.
type disagreement struct {
	user    string
	decided time.Time // director.Director.LastDecided; a later decision ends the disagreement
	placePair
}

// A placePair is the part of a disagreement that many users may share.
type placePair struct {
	served, other string
	byFile        bool // other comes from a migrationplan.SwitchFile, and not from the configuration
}

const (
	// auditWait is how long the status waits for an audit, before it uses the previous one.
	auditWait = 500 * time.Millisecond
	// After an audit that has taken longer than quickAudit, auditRest times its duration pass before
	// the next one, unless the configuration changes.
	quickAudit = 100 * time.Millisecond
	auditRest  = 20
	// maxLookupFailures is the number of failures after which an audit no longer asks a lookup.
	maxLookupFailures = 10
)

// NewAudit returns an Audit that has no findings until Serve runs.
func NewAudit(o AuditOptions) *Audit {
	return &Audit{o: o, requests: make(chan chan struct{})}
}

// Serve answers requests until ctx ends.
func (a *Audit) Serve(ctx context.Context) {
	var audited *config.Config
	var due time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-a.requests:
			c := a.o.Config()
			start := time.Now()
			if c != audited || !start.Before(due) {
				a.run(ctx)
				audited = c
				due = nextAudit(start, time.Now())
			}
			close(done)
		}
	}
}

// nextAudit returns the earliest time for the audit that follows one from start to end.
func nextAudit(start, end time.Time) time.Time {
	took := end.Sub(start)
	if took <= quickAudit {
		return end
	}
	return end.Add(auditRest * took)
}

func (a *Audit) run(ctx context.Context) {
	if a.o.Gate.Known(ctx) != nil { // other nodes and the store may have further records
		return
	}
	findings := slices.Concat(a.checkRecords(ctx), a.checkSwitchFiles(ctx))
	a.mu.Lock()
	defer a.mu.Unlock()
	a.findings = findings
}

func (a *Audit) latest() []disagreement {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.findings
}

// earlier returns the latest findings of one kind, by user. They stand while a lookup does not answer.
func (a *Audit) earlier(byFile bool) map[string][]disagreement {
	byUser := map[string][]disagreement{}
	for _, d := range a.latest() {
		if d.byFile == byFile {
			byUser[d.user] = append(byUser[d.user], d)
		}
	}
	return byUser
}

// checkRecords finds the users for whom the configuration or a lookup names a third place.
func (a *Audit) checkRecords(ctx context.Context) (findings []disagreement) {
	earlier := a.earlier(false)
	failures := map[string]int{} // by lookup
	skip := func(lookup string) bool { return failures[lookup] >= maxLookupFailures }
	for _, record := range a.o.Director.Placements() {
		if record.Place == "" || ctx.Err() != nil { // 0.7.0 has begun the migration, and the route counts
			continue
		}
		isItsUpstream := func(u config.Upstream) bool { return u.Name == record.Place.Upstream() }
		if record.Place != placement.Local && !slices.ContainsFunc(a.o.Config().Upstreams, isItsUpstream) {
			continue // MissingUpstream has the remedy
		}
		decided := a.o.Director.LastDecided(record.User)
		other, err := a.o.Proxy.Overruled(ctx, record, skip)
		if failure, failed := errors.AsType[*proxy.LookupError](err); failed {
			failures[failure.Lookup]++
			findings = append(findings, earlier[record.User]...)
			continue
		}
		if other == "" || other == placement.LocalName && !a.isMeantForStore(ctx, record) {
			continue
		}
		findings = append(findings, disagreement{record.User, decided, placePair{served: record.Place.String(), other: other}})
	}
	return findings
}

// isMeantForStore reports whether a user who matches no [[upstream]] is routed to the built-in store on
// purpose. The table of a retired source may simply be gone.
func (a *Audit) isMeantForStore(ctx context.Context, record placement.Record) bool {
	if a.o.Proxy.IsListedAsLocal(record.User) {
		return true
	}
	_, err := a.o.Store.User(ctx, record.User)
	return err == nil
}

// refresh asks for an audit, and waits for it for a moment. It does not wait for one that runs already.
func (a *Audit) refresh() {
	done := make(chan struct{})
	select {
	case a.requests <- done:
	case <-time.After(quickAudit):
		return
	}
	select {
	case <-done:
	case <-time.After(auditWait):
	}
}

// problems returns one problem for each pair of places.
func (a *Audit) problems() (list []status.ReportedProblem) {
	a.refresh()
	users := map[placePair][]string{}
	for _, d := range a.latest() {
		if d.decided.Equal(a.o.Director.LastDecided(d.user)) {
			users[d.placePair] = append(users[d.placePair], d.user)
		}
	}
	for pair, names := range users {
		list = append(list, pair.problem(names))
	}
	slices.SortFunc(list, func(a, b status.ReportedProblem) int { return strings.Compare(a.Subject, b.Subject) })
	return list
}

func (p placePair) problem(users []string) status.ReportedProblem {
	h := status.ReportedProblem{Kind: status.MigrationConflict, Users: users}
	if p.byFile {
		h.Subject = "migrations/: " + p.served + " or " + p.other
		h.Text = fmt.Sprintf("Users are served at %s, but the folder migrations shows a switch to %s of which this node has no record.",
			p.served, p.other)
		h.Remedy = fmt.Sprintf(`Restore migrations.jsonl, or route the users to %s. If their mail is at %s, run "imapd upstream move USER --back".`,
			p.other, p.served)
		return h
	}
	h.Subject = p.served + " or " + p.other
	h.Text = fmt.Sprintf("The records of migrations keep users at %s, but the configuration or the lookup has %s for them.", p.served, p.other)
	h.Remedy = fmt.Sprintf(`If their mail is at %s, correct the route. If it is at %s, run "imapd upstream move USER --back --yes".`,
		p.served, p.other)
	return h
}
