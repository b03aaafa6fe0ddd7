package main

import (
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
)

func (a *app) copyCertificatesCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "copy-certificates",
		Short: "Copy the certificates and their keys for the service",
		Long: `Copy the certificates and their keys to the directory that ` + certificates.CopiesVariable + ` names, where the
server can read them. Starling's systemd unit runs this command as root before each
start and reload, because only root can read most keys.`,
		Args:        noArguments,
		Hidden:      true, // for units of systemd only
		Annotations: staysRoot,
		RunE: func(*cobra.Command, []string) error {
			folder := os.Getenv(certificates.CopiesVariable)
			if folder == "" {
				return errors.New("the environment has no variable " + certificates.CopiesVariable)
			}
			c, err := a.config()
			if err != nil {
				return err
			}
			group := -1
			if u := a.serviceUser(c); u != nil {
				group = u.gid
			}
			return config.Locate(a.configFile, certificates.Copy(c, folder, group))
		},
	}
}
