package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/events/push"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
)

func (a *app) userDevice() *cobra.Command {
	return group(&cobra.Command{Use: "device", Short: "Add, list, test and remove phones that get push notifications"},
		a.deviceAdd(), a.deviceList(), a.deviceTest(), a.deviceResume(), a.deviceRemove())
}

func (a *app) deviceList() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "list USER",
		Short: "List the devices of a user",
		Args:  cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			const columns = "ID\tNAME\tKIND\tSERVER\tFOLDERS\tSHOWS\tEXPIRES\tSTATE"
			return a.showAll(admin.ListDevices{User: args[0]}, columns, deviceRow)
		},
	})
}

func deviceRow(d push.Device) []any {
	state := "active"
	if d.Suspended != "" {
		state = "suspended: " + d.Suspended.Text()
	}
	return []any{d.ID, d.Name, d.Kind, d.Server, strings.Join(d.Folders, ","), d.Shows, minuteOf(d.Expires), state}
}

func (a *app) deviceTest() *cobra.Command {
	return &cobra.Command{
		Use:   "test USER ID",
		Short: "Send a test notification to a device",
		Args:  cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.change(admin.TestDevice{User: args[0], ID: args[1]})
		},
	}
}

func (a *app) deviceResume() *cobra.Command {
	return &cobra.Command{
		Use:   "resume USER",
		Short: "Resume notifications to a user's suspended devices",
		Long: `Resume notifications to a user's suspended devices. If the name now belongs to another person,
remove the devices instead: they would get this person's mail.`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.change(admin.ResumeDevices{User: args[0]})
		},
	}
}

func (a *app) deviceRemove() *cobra.Command {
	return &cobra.Command{
		Use:   "remove USER ID",
		Short: "Remove a device, and stop its notifications",
		Args:  cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.change(admin.RemoveDevice{User: args[0], ID: args[1]})
		},
	}
}

func (a *app) deviceAdd() *cobra.Command {
	var d push.Device
	var tokenFile string
	cmd := &cobra.Command{
		Use:   "add USER ntfy|gotify",
		Short: "Send notifications of a user's new mail to ntfy or Gotify, and print the ID of the device",
		Long: `Send notifications of a user's new mail to ntfy or Gotify, and print the ID of the device. It replaces a
device with the same topic or token. Apple Mail adds its devices itself.`,
		Example: `  imapd user device add alice@example.org ntfy --topic k3x9-q7mw-z2 --mailbox INBOX --mailbox Work
  imapd user device add alice@example.org gotify --token-file token.txt --shows sender`,
		Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) (err error) {
			d.Kind = args[1]
			if tokenFile != "" {
				d.Token, err = tokenfile.ReadToken(tokenFile)
				if err != nil {
					return fmt.Errorf("--token-file: %w", err)
				}
			}
			added, err := a.do(admin.AddDevice{User: args[0], Device: d})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintln(a.stdout, added.ID)
			return err
		},
	}
	cmd.Flags().StringVar(&d.Topic, "topic", "", "the `topic` at ntfy")
	cmd.Flags().StringVar(&tokenFile, "token-file", "",
		"`file` with the token of an application at Gotify, or with an access token for ntfy")
	cmd.Flags().StringVar(&d.Server, "server", "", "`URL` of the server, if [push] has several of this kind")
	cmd.Flags().StringVar(&d.Name, "name", "", "`name` of the device, such as Phone")
	cmd.Flags().StringArrayVar(&d.Folders, "mailbox", []string{"INBOX"}, "notify of new mail in this `mailbox`; repeatable")
	cmd.Flags().StringVar(&d.Shows, "shows", "subject", "the `content` of a notification: count, sender, subject or preview")
	return cmd
}
