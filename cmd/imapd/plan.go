package main

import (
	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/setup/sizing"
)

func (a *app) planCommand() *cobra.Command {
	l := sizing.DefaultLoad(0)
	var users []int
	var stored string
	var proxy bool
	cmd := a.withJSON("a JSON array", &cobra.Command{
		Use:   "plan",
		Short: "Estimate the machines for a number of users",
		Long: `Estimate the machines for a number of users, from measured CPU times and memory. Half of the
CPU capacity stays free, and each cluster has one node more than it needs.

The estimate is for the busiest hour of a day, in which 15 % of the day's mail arrives. It assumes
processors like those in docs/internals/performance.md, and shows the first bottleneck.`,
		Example: `  imapd plan --users 10000
  imapd plan --users 200000,1000000 --clients 2 --stored 5GiB
  imapd plan --proxy --users 1000000 --clients 3.6`,
		Args: noArguments,
		RunE: func(*cobra.Command, []string) error {
			n, err := config.ParseSize(stored)
			if err != nil {
				return err
			}
			l.Stored = float64(n)
			estimate, write := sizing.Load.Plan, sizing.Write
			if proxy {
				estimate, write = sizing.Load.PlanProxy, sizing.WriteProxy
			}
			plans := make([]sizing.Plan, len(users))
			for i := range users {
				l.Users = users[i]
				if plans[i], err = estimate(l); err != nil {
					return err
				}
			}
			if a.json {
				return printJSON(a.stdout, plans)
			}
			return write(a.stdout, users, plans)
		},
	})
	f := cmd.Flags()
	f.IntSliceVar(&users, "users", []int{10_000, 1_000_000, 100_000_000}, "numbers of mailboxes, separated by commas")
	f.Float64Var(&l.Clients, "clients", l.Clients, "connected mail clients of each user in the busiest hour")
	f.Float64Var(&l.Mails, "mails", l.Mails, "messages that each user receives a day")
	f.Float64Var(&l.Logins, "logins", l.Logins, "logins of each mail client an hour")
	f.BoolVar(&proxy, "proxy", false, "estimate nodes in front of other servers, which keep the mail")
	f.StringVar(&stored, "stored", config.Size(l.Stored).String(), "mail of each user")
	return cmd
}
