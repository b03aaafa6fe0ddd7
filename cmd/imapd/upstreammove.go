package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/migration/plan"
	"github.com/starling-mail/starling/mailbox"
)

func (a *app) upstreamMove() *cobra.Command {
	var back, yes bool
	var userList string
	cmd := &cobra.Command{
		Use:   "move USER BACKEND",
		Short: "Move a user to another backend",
		Long: `Move a user to another backend of a pool, or to another [[upstream]] (BACKEND is then its name).
The user's clients finish their command, get BYE, and reach the new backend at their next login. No
mail is copied: the backends of a pool share it, and any other backend must already have it.

For a user of "imapd migrate", BACKEND may also be "local", and --back drops the record of the
migration. If this would hide mail, the command says so, and goes on only after confirmation.`,
		Example: `  imapd upstream move alice@example.org dovecot3
  imapd upstream move alice@example.org --back
  imapd upstream move --user-list users.csv --back`,
		Args: func(cmd *cobra.Command, args []string) error {
			if userList == "" {
				return cobra.RangeArgs(1, 2)(cmd, args)
			}
			if !back || len(args) > 0 {
				return errors.New("--user-list needs --back, and no arguments")
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			switch {
			case userList != "":
				return a.dropDecisions(userList, yes)
			case len(args) == 2 && args[1] != "" && !back:
				return a.moveUser(admin.MoveToServer{User: args[0], To: args[1]}, yes)
			case len(args) == 1 && back:
				return a.moveUser(admin.MoveToServer{User: args[0]}, yes) // an empty To forgets the move
			}
			return errors.New("needs either BACKEND or --back")
		},
	}
	cmd.Flags().BoolVar(&back, "back", false, "undo the move, so that the backend is chosen as for other users")
	cmd.Flags().StringVar(&userList, "user-list", "", "with --back: `file` with the users, as for migrate")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask if the move hides mail of a migrated user")
	return cmd
}

// moveUser tries a move with its guard first, so that even with yes it prints which mail it hides.
func (a *app) moveUser(move admin.MoveToServer, yes bool) error {
	refusal := a.decide(move)
	hidesMail := mailbox.KindOf(refusal) == mailbox.InUse
	if !hidesMail && (refusal == nil || !yes) {
		return refusal
	}
	if !yes && !a.hasTerminal() {
		return fmt.Errorf("%w; to move the user nevertheless, add --yes", refusal)
	}
	if hidesMail || move.To == "" {
		fmt.Fprintln(a.stderr, refusal)
	}
	if !yes {
		if err := a.confirm("Move the user?"); err != nil {
			return err
		}
	}
	move.Confirmed = true
	return a.decide(move)
}

// dropDecisions undoes the moves and drops the migrations of the users in a file.
func (a *app) dropDecisions(path string, yes bool) error {
	users, err := listedUsers(path, nil)
	if err != nil {
		return err
	}
	failed := 0
	for some := range slices.Chunk(users, plan.MaxDrop) {
		refused, err := a.drop(admin.DropDecisions{Users: some})
		if err == nil && yes && len(refused) > 0 {
			refused, err = a.drop(admin.DropDecisions{Users: refused, Confirmed: true})
		}
		if err != nil {
			return err
		}
		failed += len(refused)
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d users keep their decisions", failed, len(users))
	}
	return a.printf("the configuration decides on %s\n", display.Count(len(users), "user"))
}

// drop prints the reason for each user whom the server has left out, and returns these users.
func (a *app) drop(o admin.DropDecisions) (refused []string, err error) {
	dropped, err := do(a, o)
	if err != nil {
		return nil, err
	}
	refused = slices.Sorted(maps.Keys(dropped.Refused))
	for _, user := range refused {
		fmt.Fprintln(a.stderr, display.Printable(user+": "+dropped.Refused[user]))
	}
	a.warnOfUnanswered(dropped.Unanswered)
	return refused, nil
}
