package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/mailbox"
)

func (a *app) userAppPassword() *cobra.Command {
	return group(&cobra.Command{
		Use:   "app-password",
		Short: "Add, list and revoke passwords for single devices",
		Long: `Add, list and revoke app passwords: additional passwords of a user, for single devices and programs.
If a device is lost, revoke its password. All other devices keep theirs.`,
	}, a.warningOfBackend(a.appPasswordAdd(), admin.LoginRoute.NewAppPasswordNote), a.appPasswordList(), a.appPasswordRevoke())
}

func (a *app) appPasswordAdd() *cobra.Command {
	var p mailbox.AppPassword
	var from []string
	var readOnly bool
	cmd := &cobra.Command{
		Use:   "add USER --name NAME",
		Short: "Generate an app password and print it",
		Long: `Generate an app password and print it. It cannot be shown again. Spaces and case are
ignored at login.

An app password can be limited to protocols: "imap" for reading mail, which includes POP3 and
ManageSieve, and "smtp" for sending it. It never gives the rights of an administrator.

With --read-only, it works only for IMAP, and changes nothing, not even the flag \Seen. Lists show
it with the protocol "imap-read". See docs/guides/access.md.

A user of an [[upstream]] with app_passwords or login = "oauth" is added if necessary.`,
		Example: `  imapd user app-password add alice@example.org --name Phone
  imapd user app-password add alice@example.org --name Archiver --read-only
  imapd user app-password add alice@example.org --name Printer --protocol smtp --from 192.0.2.0/24`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if p.Name == "" {
				return usageErrorf("--name is missing: name the device or program")
			}
			if readOnly {
				p.Protocols = []string{auth.ProtocolIMAPRead}
			}
			for _, text := range from {
				network, err := admin.Selection{Address: strings.TrimSpace(text)}.Network()
				if err != nil {
					return usageErrorf("--from: %q is not an IP address or network", text)
				}
				p.From = append(p.From, network)
			}
			made, err := a.do(admin.AddAppPassword{User: args[0], AppPassword: p})
			if err != nil {
				return err
			}
			if made.Warning != "" {
				fmt.Fprintln(a.stderr, made.Warning)
			}
			if a.json {
				return printJSON(a.stdout, struct {
					Name     string `json:"name"`
					Password string `json:"password"`
				}{p.Name, made.Password})
			}
			return a.printf("%s\n", made.Password)
		},
	}
	cmd.Flags().StringVar(&p.Name, "name", "", "`name` of the device or program, such as Phone")
	cmd.Flags().StringSliceVar(&p.Protocols, "protocol", nil, "accept the password only for `imap` or smtp; repeatable")
	cmd.Flags().StringSliceVar(&from, "from", nil, "accept the password only from this IP `address` or network; repeatable")
	cmd.Flags().BoolVar(&readOnly, "read-only", false, "let the password read mail by IMAP, but change and send nothing")
	cmd.MarkFlagsMutuallyExclusive("read-only", "protocol")
	return a.withJSON("a JSON object", cmd)
}

func (a *app) appPasswordList() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "list USER",
		Short: "List the app passwords of a user, with their last use",
		Long: `List the app passwords of a user:

  PROTOCOLS     the only protocols that accept the password
  ALLOWED FROM  the only addresses from which it works
  LAST USED     time of the last login; further logins within an hour are not recorded
  LAST ADDRESS  the client's address at this login`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			const columns = "NAME\tPROTOCOLS\tALLOWED FROM\tCREATED\tLAST USED\tLAST ADDRESS"
			return a.showAll(admin.ListAppPasswords{User: args[0]}, columns, appPasswordRow)
		},
	})
}

func appPasswordRow(p mailbox.AppPassword) []any {
	protocols := cmp.Or(strings.Join(p.Protocols, ","), "all")
	networks := cmp.Or(strings.Join(mapped(p.From, netip.Prefix.String), ","), "all")
	created := p.Created.Local().Format(time.DateOnly)
	used := cmp.Or(minuteOf(p.Used), "never")
	return []any{p.Name, protocols, networks, created, used, addressOf(p.Address)}
}

func (a *app) appPasswordRevoke() *cobra.Command {
	return &cobra.Command{
		Use:   "revoke USER NAME",
		Short: "Revoke an app password, and end the connections that use it",
		Long: `Revoke an app password, and end the connections that use it. The URLs by which the user lets
others read messages (URLAUTH) become invalid, too. The device may have given others rights on
mailboxes: these stay valid, and "imapd acl list USER" shows them.`,
		Example: `  imapd user app-password revoke alice@example.org Phone`,
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := a.changeLogin(args[0], admin.RevokeAppPassword{User: args[0], Name: args[1]}); err != nil {
				return err
			}
			a.warnOfForwardings(args[0])
			return nil
		},
	}
}
