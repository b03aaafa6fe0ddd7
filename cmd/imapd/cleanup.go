package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
)

func (a *app) resumeCleanupCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "resume-cleanup",
		Short: "Confirm that the large messages belong to this database",
		Long: `Confirm that this is the right database, with the right directory or bucket of large messages,
and that no other copy of the database uses them. The store then deletes the files of deleted mail
again, and accepts the mail that it has deferred. The command works on a full disk, as long as the
database accepts connections. It is needed on one node only.

A store cannot tell a reboot or a restore from a clone, so "imapd status" may ask for this. Never
run it on a clone that uses the directory or bucket of the original: it would delete the original's
mail.`,
		Example: `  imapd resume-cleanup`,
		Args:    noArguments,
		RunE: func(*cobra.Command, []string) error {
			if err := a.change(admin.ResumeCleanup{}); err != nil {
				return err
			}
			return a.printf("the database owns its large messages, and the cleanup continues\n")
		},
	}
}

// tellRemovedUsers says that a command for all users has left out the removed ones.
func (a *app) tellRemovedUsers() {
	list, _ := a.do(admin.ListRemoved{}) // a store that keeps none returns an error
	if len(list) > 0 {
		const text = "the mail of %s remains until store.removed_retention ends, or until \"imapd user remove --removed\"\n"
		fmt.Fprintf(a.stderr, text, display.Count(len(list), "removed user"))
	}
}

// erase completes a deletion for good, and says what remains of the mail.
func (a *app) erase(o admin.Erase) error {
	remains, err := a.do(o)
	if err != nil {
		return fmt.Errorf("the mail is deleted, but its text may stay in the files of the store: %w", err)
	}
	for _, line := range remains {
		fmt.Fprintln(a.stderr, line)
	}
	return nil
}
