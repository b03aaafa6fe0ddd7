package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
)

func (a *app) authUnlock() *cobra.Command {
	var which admin.Unlock
	cmd := &cobra.Command{
		Use:   "unlock [USER] [--address ADDRESS]",
		Short: "Lift the login throttle of a user or an address on all nodes",
		Long: `Clear the failed logins of a user, those from an address or network, or both, on all nodes.
Logins that are being delayed go ahead at once. New wrong passwords are throttled as usual.

This does not lift a backend's own penalty or a ban by fail2ban. To see a user's refused
logins, run "imapd who USER".

Exit codes: 0 done on all nodes; 1 a node is unreachable or too old for this command, there is no
such user, or the command failed; 2 wrong usage.`,
		Example: `  imapd auth unlock alice@example.org
  imapd auth unlock --address 203.0.113.7`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			which.User = strings.Join(args, "")
			if which == (admin.Unlock{}) {
				return usageErrorf("specify a user, an --address, or both")
			}
			if _, err := netip.ParseAddr(which.User); err == nil {
				return usageErrorf("%s is not a user; for an address, write --address %[1]s", which.User)
			}
			if _, err := (admin.Selection{Address: which.Address}).Network(); err != nil {
				return usageErrorf("--address %q is not an IP address or network", which.Address)
			}
			return a.unlock(which)
		},
	}
	cmd.Flags().StringVar(&which.Address, "address", "", "IP `address` or network of the clients")
	return a.withJSON("a JSON object", cmd)
}

func (a *app) unlock(which admin.Unlock) error {
	result, err := a.do(which)
	if err == nil && result.Nodes == 0 {
		err = a.checkUser(which.User)
	}
	if err != nil {
		return err
	}
	if a.json {
		err = printJSON(a.stdout, result)
	} else {
		_, err = fmt.Fprint(a.stdout, unlockedText(result))
	}
	return cmp.Or(err, notUnlockedError(result.Unanswered))
}

func unlockedText(result admin.Unlocked) string {
	var text strings.Builder
	if result.Nodes == 0 {
		text.WriteString("no failed logins to clear\n")
	} else {
		fmt.Fprintf(&text, "cleared the failed logins on %s\n", display.Count(result.Nodes, "node"))
	}
	for _, network := range result.StillThrottled {
		address := strings.TrimSuffix(network.String(), "/32")
		fmt.Fprintf(&text, "logins from %s are still throttled; if that is the user's address, run: imapd auth unlock --address %s\n",
			address, address)
	}
	return text.String()
}

// notUnlockedError returns an error that lists the nodes which keep the throttle, or nil.
func notUnlockedError(nodes []string) error {
	if len(nodes) == 0 {
		return nil
	}
	return fmt.Errorf("could not lift the throttle on %s: no answer. There it expires after auth.throttle_window", strings.Join(nodes, ", "))
}
