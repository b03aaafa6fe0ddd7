package imapserver

import (
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/mailstore/sharing"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// quotaCommands runs the commands of RFC 9208.
type quotaCommands struct {
	client caller
	dec    *imapwire.Decoder
	enc    *imapwire.Encoder
	needed mailbox.Rights // on another user's mailbox in the arguments
	user   *connUser
	access access
	store  Store
}

func (c *conn) quota() quotaCommands {
	return quotaCommands{
		client: c,
		dec:    &c.dec,
		enc:    &c.enc,
		needed: c.needed,
		user:   &c.user,
		access: c.access(),
		store:  c.srv.opts.Store,
	}
}

// getQuotaRoot is GETQUOTAROOT (RFC 9208 §4.1.2). All mailboxes of an account have the same quota
// roots: the account's own root, and those of its shared quotas.
func (cmd quotaCommands) getQuotaRoot() error {
	name, err := cmd.dec.OneMailbox()
	if err != nil {
		return err
	}
	info, err := cmd.access.lookupWith(name, cmd.needed)
	if err != nil {
		return err
	}
	if cmd.access.foreign(&info) {
		return cmd.foreignQuotaRoot(&info)
	}
	reports, err := cmd.quotaRoots()
	if err != nil {
		return err
	}
	// Leave out roots without limits: a QUOTA response has at least one resource (RFC 9208 §7).
	reports = slices.DeleteFunc(reports, func(r quota.Report) bool { return len(r.Resources) == 0 })
	var names []string
	for _, r := range reports {
		names = append(names, r.Root)
	}
	cmd.enc.QuotaRoot(info.Name, names)
	for _, r := range reports {
		cmd.writeQuota(r)
	}
	return nil
}

// quotaRoots returns the limits and the usage of each quota root of the account.
func (cmd quotaCommands) quotaRoots() (list []quota.Report, err error) {
	own, shared, err := cmd.store.AllQuotas(cmd.client.ctx(), cmd.user.Account)
	if err != nil {
		return nil, err
	}
	list = append(list, quota.NewReport(cmd.user.Name, own))
	for _, q := range shared {
		list = append(list, quota.NewSharedReport(q))
	}
	return list, nil
}

// getQuota is GETQUOTA (RFC 9208 §4.1.1).
func (cmd quotaCommands) getQuota() error {
	root, err := cmd.dec.GetQuota()
	if err != nil {
		return err
	}
	report, err := cmd.quotaReport(root)
	if err != nil {
		return err
	}
	if len(report.Resources) == 0 {
		// The answer cannot be an empty QUOTA response: it has at least one resource (RFC 9208 §7).
		return no(imap.ResponseCodeNonExistent, "this quota root has no limits")
	}
	cmd.writeQuota(report)
	return nil
}

// quotaReport returns the limits and the usage of a quota root. Only administrators may see roots
// that do not apply to them.
func (cmd quotaCommands) quotaReport(root string) (quota.Report, error) {
	list, err := cmd.quotaRoots()
	if err != nil {
		return quota.Report{}, err
	}
	for _, r := range list {
		if r.Root == root {
			return r, nil
		}
	}
	missing := no(imap.ResponseCodeNonExistent, "no such quota root")
	if !cmd.user.Admin {
		return quota.Report{}, missing
	}
	if user, ok := quota.RootUser(root); ok {
		u, err := cmd.store.User(cmd.client.ctx(), user)
		if err != nil {
			return quota.Report{}, err
		}
		return cmd.ownQuota(u.Name, u.Account)
	}
	all, err := cmd.store.SharedQuotaList(cmd.client.ctx())
	if err != nil {
		return quota.Report{}, err
	}
	for _, q := range all {
		if q.Name == root {
			return quota.NewSharedReport(q), nil
		}
	}
	return quota.Report{}, missing
}

// setQuota is SETQUOTA (RFC 9208 §4.1.3), for administrators.
func (cmd quotaCommands) setQuota() error {
	args, err := cmd.dec.SetQuota()
	if err != nil {
		return err
	}
	if !cmd.user.Admin {
		return no(imap.ResponseCodeNoPerm, "only administrators set quotas")
	}
	if _, err := cmd.quotaReport(args.Root); err != nil {
		return err
	}
	list := make([]quota.Limit, len(args.Limits))
	for i, l := range args.Limits {
		list[i] = quota.Limit{Name: l.Resource, Limit: l.Limit}
	}
	limits, err := quota.Limits(list)
	if err != nil {
		return err
	}
	if err := cmd.storeQuota(args.Root, limits); err != nil {
		return err
	}
	report, err := cmd.quotaReport(args.Root)
	if err == nil && len(report.Resources) > 0 {
		cmd.writeQuota(report)
	}
	return err
}

func (cmd quotaCommands) storeQuota(root string, limits mailbox.QuotaLimits) error {
	if strings.HasPrefix(root, "@") {
		return cmd.store.SetSharedQuota(cmd.client.ctx(), root, mailbox.SharedQuotaChange{Limits: &limits})
	}
	account := cmd.user.Account
	if name, ok := quota.RootUser(root); ok && name != cmd.user.Name {
		u, err := cmd.store.User(cmd.client.ctx(), name)
		if err != nil {
			return err
		}
		account = u.Account
	}
	return cmd.store.SetQuota(cmd.client.ctx(), account, &limits)
}

// ownQuota returns the limits and the usage of a user's account, without its shared quotas.
func (cmd quotaCommands) ownQuota(user string, account mailbox.AccountID) (quota.Report, error) {
	q, err := cmd.store.Quota(cmd.client.ctx(), account)
	if err != nil {
		return quota.Report{}, err
	}
	return quota.NewReport(user, q), nil
}

func (cmd quotaCommands) writeQuota(r quota.Report) {
	list := make([]imapwire.Quota, len(r.Resources))
	for i, x := range r.Resources {
		list[i] = imapwire.Quota{Resource: x.Name, Usage: x.Usage, Limit: x.Limit}
	}
	cmd.enc.Quota(r.Root, list)
}

// WarnOfQuotas tells the clients of a user when the usage of the account reaches a threshold
// (EventQuotaWarning). Pass it the events of all accounts. It never waits for clients.
func (s *Server) WarnOfQuotas(events []mailbox.Event) {
	for _, e := range events {
		if e.Kind != mailbox.EventQuotaWarning || e.Warning == nil || !s.frontend.Set().HasUser(e.Account) {
			continue
		}
		for _, c := range s.present(func(c *conn) bool { return c.user.Account == e.Account }) {
			c.warn(e.Warning)
			c.spot.Wake() // the client gets the warning now if it is in IDLE, otherwise with its next command
		}
	}
}

// warn stores a warning until it is sent to the client. The new warning replaces an earlier one
// about the same limit.
func (c *conn) warn(w *mailbox.QuotaWarning) {
	sameLimit := func(old *mailbox.QuotaWarning) bool { return old.Root == w.Root && old.Resource == w.Resource }
	for {
		before := c.warnings.Load()
		var list []*mailbox.QuotaWarning
		if before != nil {
			list = slices.DeleteFunc(slices.Clone(*before), sameLimit)
		}
		list = append(list, w)
		if c.warnings.CompareAndSwap(before, &list) {
			return
		}
	}
}

// writeWarnings sends the stored quota warnings to the client, as untagged NO responses. These are
// allowed only while a mailbox is selected (RFC 9208 §4.3.1).
func (c *conn) writeWarnings() {
	if list := c.warnings.Swap(nil); list != nil {
		for _, w := range *list {
			c.untagged("NO", "OVERQUOTA", w.String())
		}
	}
}

// foreignQuotaRoot answers GETQUOTAROOT for a mailbox of another user: the mail in it counts for
// the owner's quota. Except for mailboxes that belong to nobody in particular, only administrators
// see this quota, because it tells how much mail the owner gets in all other mailboxes.
func (cmd quotaCommands) foreignQuotaRoot(info *mailstore.Info) error {
	owner := cmd.access.ownerOf(info)
	var r quota.Report
	if cmd.user.Admin || owner == sharing.Keeper(cmd.user.Name) {
		var err error
		r, err = cmd.ownQuota(owner, info.Account)
		if err != nil {
			return err
		}
	}
	if len(r.Resources) == 0 { // a QUOTA response has at least one resource (RFC 9208 §7)
		cmd.enc.QuotaRoot(info.Name, nil)
		return nil
	}
	cmd.enc.QuotaRoot(info.Name, []string{r.Root})
	cmd.writeQuota(r)
	return nil
}
