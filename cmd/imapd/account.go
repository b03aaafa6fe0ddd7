package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/mailstore"
)

func (a *app) accountCommand() *cobra.Command {
	return group(&cobra.Command{Use: "account", Short: "Show the shards of accounts, and move accounts"},
		a.accountMove(), a.accountWhere())
}

func (a *app) accountMove() *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "move NAME --to SHARD",
		Short: "Move a user's account to another shard",
		Long: `Move a user's account with all its mail to another database of [[store.shards]].

The account stays in use, and clients notice nothing: UIDs and all other numbers
that they know stay the same. At the end, when the copy is complete and verified,
changes to the account wait for a moment, at most store.sharding.move_pause.

After an interruption, give the same command again: it continues the copy.

Exit codes: 0 success; 1 failure; 2 wrong usage; 3 the account was moved, but it
has missing or damaged messages (the command lists them).`,
		Example: `  imapd account move alice@example.org --to b`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if to == "" {
				return usageErrorf("--to is missing: name the shard to move the account to")
			}
			return a.moveAccount(args[0], to)
		},
	}
	cmd.Flags().StringVar(&to, "to", "", "`shard` to move the account to")
	return cmd
}

// moveAccount moves a user's account, with a progress bar.
func (a *app) moveAccount(user, shard string) error {
	bar := a.newProgress(0, "")
	var paused time.Duration
	var damage mailstore.Damage
	err := a.each(admin.MoveAccount{User: user, To: shard}, func(m mailstore.MoveReport) {
		switch {
		case m.Done:
			paused = m.Paused
		case m.Damaged != "":
			damage.Add(m.Damaged)
		case m.Total > 0:
			bar.setTotal(m.Total)
		default:
			bar.add(m.Mailbox, m.Bytes)
		}
	})
	bar.finish()
	if damage.Count() > 0 {
		fmt.Fprintln(a.stderr, &damage)
	}
	if err != nil {
		return err
	}
	err = a.printf("%s is on shard %s; changes to the account waited %s at most\n", user, shard, paused.Round(time.Millisecond))
	if err == nil && damage.Count() > 0 {
		return &exitError{exitFaults, fmt.Errorf(`the account had lost %s before the move: run "imapd check-store --deep"`,
			display.Count(damage.Count(), "message"))}
	}
	return err
}

// An accountPlace is a user in the output of "account where --json".
type accountPlace struct {
	Name  string `json:"name"`
	Shard string `json:"shard"`
}

func (a *app) accountWhere() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "where [NAME...]",
		Short: "Show the shards of the given users, or of all users",
		RunE: func(cmd *cobra.Command, args []string) error {
			names, err := a.splitNames(args)
			if err != nil {
				return err
			}
			if len(names) == 0 {
				if names, err = a.userNames(); err != nil {
					return err
				}
			}
			list := make([]accountPlace, len(names))
			for i, name := range names {
				shard, err := a.do(admin.ShardOf{User: name})
				if err != nil {
					return err
				}
				list[i] = accountPlace{name, shard}
			}
			return a.show(list, "NAME\tSHARD", func(p accountPlace) []any { return []any{p.Name, p.Shard} })
		},
	})
}
