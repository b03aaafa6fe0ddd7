package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/starling-mail/starling/internal/base/pause"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/mta"
	"github.com/starling-mail/starling/internal/lmtp"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/mailbox"
)

// newScriptEditor returns an Editor for the Sieve scripts of the local users.
func (n *storeStage) newScriptEditor(c *config.Config) *filters.Editor {
	return &filters.Editor{
		Store:          n.local,
		CanSend:        c.Sieve.SMTP != "",
		AnnotationSize: int(c.Store.AnnotationSize),
		Slots:          n.compileSlots,
		Log:            n.log,
	}
}

// newFilters returns the options for the filters of deliveries. rights is nil in a subcommand. A fault in the
// site's rules is left to the deliveries, which log it.
func (n *storeStage) newFilters(c *config.Config, hostname string, rights *sharing.Watcher) *lmtp.Filters {
	f := &lmtp.Filters{
		Runner:     filters.NewRunner(n.local),
		MTA:        &mta.Client{Address: c.Sieve.SMTP, Hostname: hostname},
		Store:      n.local,
		Separators: c.Auth.DetailSeparators,
	}
	f.Runner.SetSite(readSiteRules(c.Sieve))
	if c.Store.DeletedRetention > 0 {
		f.QuotaPolicy = n.quotaPolicy
	}
	if n.sources != nil {
		f.SourceAccount = n.sources.AccountName
	}
	if c.Sharing.Enabled {
		f.Shared = sharedMailboxes{store: n.local, rights: rights, config: n.config.Load}.find
	}
	return f
}

func readSiteRules(c config.Sieve) filters.Site {
	canSend := c.SMTP != ""
	return filters.Site{Before: filters.ReadSiteRules(c.Before, canSend), After: filters.ReadSiteRules(c.After, canSend)}
}

func siteError(site filters.Site) error {
	return errors.Join(atKey("sieve.before", site.Before.Err), atKey("sieve.after", site.After.Err))
}

func checkSiteRules(c *config.Config) error { return siteError(readSiteRules(c.Sieve)) }

// siteRulesWarnings returns the faults that let the site's rules run all the same.
func siteRulesWarnings(c *config.Config) (list []string) {
	site := readSiteRules(c.Sieve)
	if warning := site.Before.Warning(); warning != "" {
		list = append(list, "sieve.before: "+warning)
	}
	if warning := site.After.Warning(); warning != "" {
		list = append(list, "sieve.after: "+warning)
	}
	return list
}

// reloadedSiteRules reads the rules of the next configuration. A new sieve.smtp needs a restart.
func reloadedSiteRules(current, next *config.Config) (filters.Site, error) {
	rules := readSiteRules(config.Sieve{Before: next.Sieve.Before, After: next.Sieve.After, SMTP: current.Sieve.SMTP})
	return rules, siteError(rules)
}

// sharedMailboxes finds the mailboxes of other owners for filters.
type sharedMailboxes struct {
	store  mailstore.Store
	rights *sharing.Watcher // nil: each call reads all rights
	config func() *config.Config
}

// find implements lmtp.Filters.Shared.
func (s sharedMailboxes) find(ctx context.Context, user, name string) (lmtp.SharedMailbox, error) {
	u, err := s.store.User(ctx, user)
	if err != nil {
		return lmtp.SharedMailbox{}, err
	}
	guest := sharing.User{Account: u.Account, Name: u.Name, Aliases: u.Aliases, Admin: u.Admin, TrustsDomain: s.config().Sharing.TrustDomain}
	table, err := s.table(ctx)
	if err != nil {
		return lmtp.SharedMailbox{}, err
	}
	for _, owner := range table.Owners(guest) {
		prefix := sharing.Prefix(guest, owner)
		ownName, isOwner := strings.CutPrefix(name, prefix)
		if !isOwner {
			continue
		}
		box, err := s.store.Lookup(ctx, owner.Account, mailbox.CanonicalName(ownName))
		if err != nil {
			return lmtp.SharedMailbox{}, err
		}
		if s.rights != nil { // its table may lack a revocation (P10)
			err = s.rights.ConfirmRights(ctx, guest, map[mailbox.ID]mailbox.AccountID{box.ID: owner.Account})
			table = s.rights.Table()
		}
		return lmtp.SharedMailbox{Info: box, Prefix: prefix, Rights: table.Rights(guest, owner.Account, box.ID)}, err
	}
	return lmtp.SharedMailbox{}, &mailbox.Error{Kind: mailbox.NonExistent, Op: "find shared mailbox"}
}

func (s sharedMailboxes) table(ctx context.Context) (*sharing.Table, error) {
	if s.rights != nil {
		return s.rights.Table(), nil
	}
	acl, err := s.store.ACL(ctx)
	if err != nil {
		return nil, err
	}
	return sharing.NewTable(acl), nil
}

// pruneFilterHistory removes expired keys and failures until ctx ends. The random pauses keep nodes from doing so together.
func (s *Server) pruneFilterHistory(ctx context.Context) {
	const (
		firstWithin = time.Hour // so that a node that restarts often prunes too
		average     = 6 * time.Hour
	)
	if !s.hasDatabase() {
		return
	}
	wait := rand.N(firstWithin)
	for pause.Sleep(ctx, wait) == nil {
		wait = rand.N(2 * average)
		if clockHasJumped(s.local) { // all keys would seem expired
			continue
		}
		err := errors.Join(s.filters.Runner.History().Prune(ctx), s.filters.Runner.PruneFailures(ctx))
		if err != nil && ctx.Err() == nil {
			s.log.Warn().Err(err).Msg("expired records of filters are not removed; trying again later")
		}
	}
}

// mtaProblems returns the problem of a failing sieve.smtp.
func mtaProblems(client *mta.Client) []status.ReportedProblem {
	failure, isFailing := client.Failure()
	if !isFailing {
		return nil
	}
	problem := status.ReportedProblem{Kind: status.MTAFailing, Subject: client.Address, Cause: failure.Err.Error(), Users: failure.Users}
	problem.Passing = failure.IsIsolated()
	switch failure.Fault {
	case mta.Unconfigured:
		problem.Text = "Filters want to send mail, but there is no MTA for it."
		problem.Impact = "Mail is kept instead of redirected. No vacation replies and notifications are sent."
		problem.Remedy = "Set sieve.smtp, and restart the node."
	case mta.Unreachable:
		problem.Text = fmt.Sprintf("The MTA %s (sieve.smtp) does not answer.", client.Address)
		problem.Remedy = "Start the MTA, or correct sieve.smtp or the firewall. If the MTA hangs at RCPT, " +
			"raise lmtp.max_connections above the number of its LMTP connections."
	case mta.Untrusted:
		problem.Text = fmt.Sprintf("The MTA %s (sieve.smtp) does not relay mail from this node.", client.Address)
		problem.Remedy = "Let the MTA relay for the node's address without AUTH and TLS. In Postfix, add it to mynetworks."
	case mta.Refusing:
		problem.Text = fmt.Sprintf("The MTA %s (sieve.smtp) has not accepted the last mail from a filter.", client.Address)
	}
	return []status.ReportedProblem{problem}
}
