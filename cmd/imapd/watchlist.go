package main

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
)

func (a *app) eventsWatches() *cobra.Command {
	var failing bool
	cmd := &cobra.Command{
		Use:     "watches",
		Short:   "Show the accounts on backends that are watched without clients",
		Example: "  imapd events watches --failing",
		Args:    noArguments,
		RunE: func(*cobra.Command, []string) error {
			list, err := a.all(admin.ListWatches{})
			if err != nil {
				return err
			}
			list = slices.DeleteFunc(list, func(w admin.Watch) bool { return failing && w.Error == "" })
			slices.SortFunc(list, func(x, y admin.Watch) int { return strings.Compare(x.User, y.User) })
			at := func(t time.Time) string {
				if t.IsZero() {
					return "-"
				}
				return t.Local().Format(time.DateTime)
			}
			return a.show(list, "USER\tMAILBOXES\tLAST MAIL\tLAST RESET\tSINCE\tSTATE", func(w admin.Watch) []any {
				return []any{w.User, len(w.Mailboxes), at(w.LastMail), at(w.LastReset), at(w.Since), cmp.Or(display.Printable(w.Error), "watching")}
			})
		},
	}
	cmd.Flags().BoolVar(&failing, "failing", false, "show only the watches that do not work")
	return a.withJSON("a JSON list", cmd)
}
