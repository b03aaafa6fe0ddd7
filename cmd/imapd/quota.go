package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

func (a *app) quotaCommand() *cobra.Command {
	return group(&cobra.Command{Use: "quota", Short: "Show, set and recount quotas"},
		a.quotaGet(), a.quotaSet(), a.quotaList(), a.quotaRecount())
}

// quotaColumns explains the output of "quota get" and "quota list".
const quotaColumns = `  LIMIT      the limit on the column before it
  LIMITS     where the limits come from: "own" ("imapd quota set USER"), "domain" ("imapd quota set
             @DOMAIN --each-storage") or "default" (the section [quota] of the configuration)
  DELETED    bytes of deleted mail that can still be restored, to which no limit applies
  SHARED BY  these users together have the limits in the same row
  EACH USER  limits on storage, messages and mailboxes for each user of the domain
  ADDED      users of other domains who share the limits`

func (a *app) quotaGet() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "get NAME",
		Short: "Show the limits and usage of a user, or of several users together (@NAME)",
		Long:  "Show the limits and usage of a user, or of several users together (@NAME).\n\n" + quotaColumns,
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if isShared(args[0]) {
				q, err := a.findShared(args[0])
				if err != nil {
					return err
				}
				return a.showQuotas(nil, []mailbox.SharedQuota{q})
			}
			q, err := a.do(admin.GetQuota{User: args[0]})
			if err != nil {
				return err
			}
			return a.showQuotas([]admin.UserQuota{admin.NewUserQuota(args[0], q)}, nil)
		},
	})
}

func (a *app) quotaList() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "list",
		Short: "Show the limits and usage of each user, then of users who share limits",
		Long:  "Show the limits and usage of each user, then of users who share limits.\n\n" + quotaColumns,
		Args:  noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := a.do(admin.ListQuotas{})
			if err != nil {
				return err
			}
			shared, err := a.do(admin.ListSharedQuotas{})
			return errors.Join(err, a.showQuotas(list, shared))
		},
	})
}

// showQuotas prints the quotas of users, unless users is nil, and then the shared quotas. Scripts
// read the columns by their position. So new columns must come last.
func (a *app) showQuotas(users []admin.UserQuota, shared []mailbox.SharedQuota) error {
	if a.json {
		return a.printQuotas(users, shared)
	}
	if users != nil {
		const columns = "NAME\tSTORAGE\tLIMIT\tMESSAGES\tLIMIT\tLIMITS\tMAILBOXES\tLIMIT\tDELETED"
		err := writeTable(a.stdout, users, columns, func(q admin.UserQuota) []any {
			storage, messages := quota.FormatLimits(q.Limits)
			return []any{q.User, quota.FormatSize(q.Usage.Storage), storage, q.Usage.Messages, messages, whoseLimits(q),
				q.Usage.Mailboxes, quota.FormatMailboxes(q.Limits.Mailboxes), quota.FormatSize(q.Kept.Storage)}
		})
		if err != nil || len(shared) == 0 {
			return err
		}
		fmt.Fprintln(a.stdout)
	}
	const columns = "SHARED BY\tSTORAGE\tLIMIT\tMESSAGES\tLIMIT\tUSERS\tMAILBOXES\tLIMIT\tEACH USER\tADDED"
	return writeTable(a.stdout, shared, columns, func(q mailbox.SharedQuota) []any {
		storage, messages := quota.FormatLimits(q.Limits)
		return []any{q.Name, quota.FormatSize(q.Usage.Storage), storage, q.Usage.Messages, messages, q.Accounts,
			q.Usage.Mailboxes, quota.FormatMailboxes(q.Limits.Mailboxes), showEach(q.Each), strings.Join(q.Added, ",")}
	})
}

// whoseLimits says where the limits of a user come from.
func whoseLimits(q admin.UserQuota) string {
	switch {
	case q.Own:
		return "own"
	case q.Domain:
		return "domain"
	}
	return "default"
}

// quotaSetFlags are the flags of imapd quota set.
type quotaSetFlags struct {
	limits      limitFlags
	each        limitFlags // for each user of a domain
	add, remove []string
	useDefault  bool
	yes         bool
}

// changesShared reports whether a flag is given that only shared quotas have.
func (f *quotaSetFlags) changesShared() bool {
	return f.each.given() || len(f.add)+len(f.remove) > 0
}

func (a *app) quotaSet() *cobra.Command {
	var f quotaSetFlags
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Set the limits of a user, or of several users together (@NAME)",
		Long: `Set a user's limits, or with --default return to those of the domain or the
configuration. A limit that is not given stays as it is.

A name such as @example.org stands for all users of this domain together. --each-storage,
--each-messages and --each-mailboxes limit each user of the domain, and replace all limits of
the configuration. --add adds users of other domains. A name that is not a domain, such as
@family, stands for the added users only. --default removes all these limits.`,
		Example: `  imapd quota set alice@example.org --storage 10GiB --messages none
  imapd quota set alice@example.org --default
  imapd quota set @example.org --storage 1TiB --each-storage 10GiB
  imapd quota set @family --storage 50GiB --add alice@example.org --add bob@example.net`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error { return a.setQuota(args[0], &f) },
	}
	const forEachUser = " for each user of the domain, unless the user has limits of their own"
	s := cmd.Flags()
	s.StringVar(&f.limits.storage, "storage", "", `limit in bytes, such as 500MiB or 10G, or "none"`)
	s.StringVar(&f.limits.messages, "messages", "", `limit on the number of messages, or "none"`)
	s.StringVar(&f.limits.mailboxes, "mailboxes", "", `limit on the number of mailboxes, or "none"`)
	s.StringVar(&f.each.storage, "each-storage", "", "storage limit"+forEachUser)
	s.StringVar(&f.each.messages, "each-messages", "", "limit on the number of messages"+forEachUser)
	s.StringVar(&f.each.mailboxes, "each-mailboxes", "", "limit on the number of mailboxes"+forEachUser)
	s.StringArrayVar(&f.add, "add", nil, "add this `user` to those of @NAME; repeatable")
	s.StringArrayVar(&f.remove, "remove", nil, "remove this added `user`; repeatable")
	s.BoolVar(&f.yes, "yes", false, "do not ask for confirmation of a limit of 0")
	s.BoolVar(&f.useDefault, "default", false, "use the limits of the domain or the configuration")
	annotateFlags(cmd, emptyValue, "storage", "messages", "mailboxes")
	for _, limit := range []string{"storage", "messages", "mailboxes", "each-storage", "each-messages", "each-mailboxes", "add", "remove"} {
		cmd.MarkFlagsMutuallyExclusive("default", limit)
	}
	return cmd
}

func (a *app) setQuota(name string, f *quotaSetFlags) error {
	for _, given := range []limitFlags{f.limits, f.each} {
		l, err := given.parse()
		if err != nil {
			return &exitError{exitUsage, err}
		}
		if l.Storage == 0 || l.Messages == 0 {
			if err := a.confirmZero(name, f.yes); err != nil {
				return err
			}
		}
	}
	var err error
	if f.add, err = a.splitNames(f.add); err != nil {
		return err
	}
	if f.remove, err = a.splitNames(f.remove); err != nil {
		return err
	}
	switch {
	case isShared(name):
		return a.setShared(name, f)
	case f.changesShared():
		return usageErrorf("--each-storage, --each-messages, --each-mailboxes, --add and --remove need a name such as @example.org")
	case f.useDefault:
		return a.change(admin.SetQuota{User: name})
	case !f.limits.given():
		return usageErrorf("give --storage, --messages, --mailboxes or --default")
	}
	l, _ := f.limits.parse() // checked above
	return a.change(admin.SetQuota{User: name, Changes: &l})
}

// limitFlags are limits given on the command line. An empty field leaves its limit as it is.
type limitFlags struct{ storage, messages, mailboxes string }

func (f limitFlags) given() bool { return f != limitFlags{} }

// parse returns the limits, with mailbox.KeepLimit for empty fields.
func (f limitFlags) parse() (mailbox.QuotaLimits, error) {
	l := mailbox.QuotaLimits{Storage: mailbox.KeepLimit, Messages: mailbox.KeepLimit, Mailboxes: mailbox.KeepLimit}
	given, err := quota.ParseLimits(f.storage, f.messages)
	if err != nil {
		return l, err
	}
	if f.storage != "" {
		l.Storage = given.Storage
	}
	if f.messages != "" {
		l.Messages = given.Messages
	}
	if f.mailboxes != "" {
		l.Mailboxes, err = quota.ParseMailboxes(f.mailboxes)
	}
	return l, err
}

func (a *app) quotaRecount() *cobra.Command {
	var check bool
	cmd := &cobra.Command{
		Use:   "recount [NAME...]",
		Short: "Count the users' mail again and correct their usage",
		Long: `Count the mail of the given users, or of all users, and correct their usage where it
was wrong. With --check, only report wrong usage.

Exit codes: 0 all usage was right, or has been corrected; 1 failure; 2 wrong usage of
this command; 3 with --check: some usage is wrong.`,
		Example: `  imapd quota recount --check
  imapd quota recount alice@example.org`,
		RunE: func(cmd *cobra.Command, args []string) error {
			var sum quota.Summary
			users, err := a.splitNames(args)
			if err != nil {
				return err
			}
			err = a.each(admin.Recount{Users: users, Repair: !check}, func(r admin.Recounted) {
				switch {
				case r.Summary != nil:
					sum = *r.Summary
				case r.Err != nil:
					fmt.Fprintf(a.stderr, "%s: %s\n", r.User, r.Err.Text)
				case r.Was != r.Is:
					fmt.Fprintf(a.stdout, "%s: recorded %s, found %s\n", r.User, showUsage(r.Was), showUsage(r.Is))
				}
			})
			if err != nil {
				return err
			}
			fmt.Fprintf(a.stdout, "%s, %d with wrong usage, %d could not be counted\n",
				display.Count(sum.Accounts, "account"), sum.Wrong, sum.Failed)
			switch {
			case sum.Failed > 0:
				return errors.New("some accounts could not be counted; the reasons are above")
			case sum.Wrong > 0 && check:
				return &exitError{code: exitFaults}
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&check, "check", false, "report wrong usage without correcting it")
	return cmd
}

func showUsage(u mailbox.QuotaUsage) string {
	return display.Count(u.Storage, "byte") + " in " + display.Count(u.Messages, "message")
}

// confirmZero warns that a limit of 0 stops all new mail, because on other servers 0 means no
// limit. If there is a terminal, the administrator must confirm the limit.
func (a *app) confirmZero(name string, yes bool) error {
	if yes {
		return nil
	}
	fmt.Fprintf(a.stderr, "With a limit of 0, %s gets no new mail at all. \"none\" means no limit.\n", name)
	if !a.hasTerminal() {
		return nil
	}
	return a.askAbout(name, func() error { return a.confirm("Set the limit to 0?") })
}

// A quotaRecord is a user, or several users who share limits, in the output of "quota list --json"
// and "quota get --json".
type quotaRecord struct {
	Name    string        `json:"name"` // of several users: "@" and a domain or another word
	Usage   quotaAmounts  `json:"usage"`
	Limits  quotaAmounts  `json:"limits"`            // a missing field means no limit
	From    string        `json:"from,omitempty"`    // of a user: the origin of the limits: own, domain or default
	Deleted *quotaAmounts `json:"deleted,omitempty"` // of a user: deleted mail that can still be restored
	Users   int64         `json:"users,omitempty"`   // their number
	Each    *quotaAmounts `json:"each,omitempty"`    // limits of each user of the domain
	Added   []string      `json:"added,omitempty"`   // users of other domains
}

// quotaAmounts are limits or a usage.
type quotaAmounts struct {
	Storage   *int64 `json:"storage,omitempty"` // bytes
	Messages  *int64 `json:"messages,omitempty"`
	Mailboxes *int64 `json:"mailboxes,omitempty"`
}

func usageAmounts(u mailbox.QuotaUsage) quotaAmounts {
	return quotaAmounts{&u.Storage, &u.Messages, &u.Mailboxes}
}

func limitAmounts(l mailbox.QuotaLimits) (a quotaAmounts) {
	if l.Storage >= 0 {
		a.Storage = &l.Storage
	}
	if l.Messages >= 0 {
		a.Messages = &l.Messages
	}
	if l.Mailboxes > 0 { // here 0 is no limit either
		a.Mailboxes = &l.Mailboxes
	}
	return a
}

// printQuotas prints quotas as JSON.
func (a *app) printQuotas(users []admin.UserQuota, shared []mailbox.SharedQuota) error {
	list := []quotaRecord{}
	for _, q := range users {
		list = append(list, quotaRecord{
			Name:    q.User,
			Usage:   usageAmounts(q.Usage),
			Limits:  limitAmounts(q.Limits),
			From:    whoseLimits(q),
			Deleted: &quotaAmounts{Storage: &q.Kept.Storage, Messages: &q.Kept.Messages},
		})
	}
	for _, q := range shared {
		r := quotaRecord{
			Name:   q.Name,
			Usage:  usageAmounts(q.Usage),
			Limits: limitAmounts(q.Limits),
			Users:  q.Accounts,
			Added:  q.Added,
		}
		if q.Each != nil {
			r.Each = new(limitAmounts(*q.Each))
		}
		list = append(list, r)
	}
	return printJSON(a.stdout, list)
}

// isShared reports whether an argument is the name of a shared quota. Such names begin with "@",
// unlike names of users.
func isShared(name string) bool { return strings.HasPrefix(name, "@") }

func (a *app) findShared(name string) (q mailbox.SharedQuota, err error) {
	list, err := a.do(admin.ListSharedQuotas{})
	for _, q := range list {
		if strings.EqualFold(q.Name, name) {
			return q, nil
		}
	}
	if err == nil {
		err = &mailbox.Error{Kind: mailbox.NonExistent, Op: "quota", Text: "no limits are set for " + name}
	}
	return q, err
}

// showEach formats the limits that apply to each single user of a domain, such as "10G,none,none".
func showEach(l *mailbox.QuotaLimits) string {
	if l == nil {
		return "default"
	}
	storage, messages := quota.FormatLimits(*l)
	return storage + "," + messages + "," + quota.FormatMailboxes(l.Mailboxes)
}

func (a *app) setShared(name string, f *quotaSetFlags) error {
	if f.useDefault {
		return a.change(admin.RemoveSharedQuota{Name: name})
	}
	if !f.limits.given() && !f.changesShared() {
		return usageErrorf("give a limit, --add, --remove or --default")
	}
	o := admin.SetSharedQuota{Name: name, Add: f.add, Remove: f.remove}
	if f.limits.given() {
		l, _ := f.limits.parse() // the caller has checked the flags
		o.Changes = &l
	}
	if f.each.given() {
		l, _ := f.each.parse()
		o.EachChanges = &l
	}
	return a.change(o)
}
