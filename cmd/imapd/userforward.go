package main

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/filters"
)

func (a *app) userForward() *cobra.Command {
	var off, noCopy bool
	cmd := &cobra.Command{
		Use:   "forward NAME [ADDRESS...]",
		Short: "Show, set or end the forwarding of a user's mail",
		Long: `Show, set or end the forwarding of a user's mail. The addresses replace the earlier ones. It applies
beside the user's script, to all mail that is not spam, and that the script does not discard or move
to Junk or Trash.`,
		Example: `  imapd user forward alice@example.org bob@example.org --no-copy
  imapd user forward alice@example.org --off`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			user, to := args[0], args[1:]
			switch {
			case off && len(to) > 0:
				return usageErrorf("give either addresses or --off")
			case noCopy && len(to) == 0:
				return usageErrorf("--no-copy needs an address")
			case slices.ContainsFunc(to, func(address string) bool { return !utf8.ValidString(address) }): // JSON would repair it
				return usageErrorf("an address is not in UTF-8")
			}
			if off || len(to) > 0 {
				err := a.change(admin.SetForwarding{User: user, Forwarding: filters.Forwarding{To: to, NoCopy: noCopy}})
				if err != nil {
					return err
				}
			}
			return a.showForwarding(user)
		},
	}
	cmd.Flags().BoolVar(&noCopy, "no-copy", false, "keep no copy in INBOX, unless the forwarding fails")
	cmd.Flags().BoolVar(&off, "off", false, "end the forwarding")
	return cmd
}

func (a *app) showForwarding(user string) error {
	found, err := a.do(admin.GetSettings{User: user})
	if err != nil {
		return err
	}
	a.warnOfAll(found.Unavailable)
	for _, script := range found.Scripts {
		to := script.Forwardings.Addresses
		if len(to) > 0 {
			a.warn(display.Printable(fmt.Sprintf("the user's script %q forwards mail to %s", script.Name, strings.Join(to, ", "))))
		}
	}
	return a.printf("%s\n", display.Printable(found.Settings.Forwarding.String()))
}

func (a *app) sieveStop() *cobra.Command {
	return &cobra.Command{
		Use:   "stop USER",
		Short: "End all forwardings and vacation replies of a user",
		Long: `End the settings of "imapd user forward" and "imapd user vacation". If the user's script forwards,
notifies or replies, deactivate it too, so that it no longer files mail either. No script is deleted.`,
		Example: "  imapd sieve stop alice@example.org",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			stopped, err := a.do(admin.StopForwardings{User: args[0]})
			if err != nil {
				return err
			}
			text := "no mail is forwarded or answered now"
			if stopped.Deactivated != "" {
				text = fmt.Sprintf("deactivated the script %q; %s", stopped.Deactivated, text)
			}
			return a.printf("%s\n", display.Printable(text))
		},
	}
}
