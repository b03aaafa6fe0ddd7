package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/certificates"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
)

func (a *app) checkConfigCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "check-config",
		Short: "Check the configuration and the files it refers to",
		Long: `Check the configuration and the files it refers to, such as certificates. Each fault is
printed with its line, its key and the allowed values. Run it before each restart and
reload. If root runs it, it also checks that the service's user can read the
files.

Exit codes: 0 no faults; 3 faults found; 2 wrong usage.`,
		Example:     `  imapd check-config --config /etc/imapd/config.toml`,
		Args:        noArguments,
		Annotations: staysRoot,
		RunE: func(*cobra.Command, []string) error {
			c, err := config.Load(a.configFile)
			if err == nil {
				err = config.Locate(a.configFile, node.Check(c))
			}
			if err != nil {
				fmt.Fprintln(a.stdout, err)
				return &exitError{code: exitFaults}
			}
			if done, err := a.checkAsService(c); done {
				return err
			}
			for _, w := range node.Warnings(c, a.configFile) {
				fmt.Fprintln(a.stdout, "warning:", w)
			}
			return a.printf("%s%s: no faults\n", node.DescribePush(c), a.configFile)
		},
	}
}

// checkAsService runs the check again as the user of the service, if root runs it. Root has found
// no faults, so there can only be files that this user may not read or write. done reports whether
// the check has run.
func (a *app) checkAsService(c *config.Config) (done bool, err error) {
	u := a.serviceUser(c)
	if os.Geteuid() != 0 || u == nil {
		return false, nil
	}
	var variables []string
	if a.packaged() { // the service gets copies of the certificates
		folder, err := os.MkdirTemp("/run", "imapd") // the service's user may not enter root's directory for temporary files
		if err != nil {
			return true, err
		}
		defer os.RemoveAll(folder)
		if err := certificates.Copy(c, folder, u.gid); err != nil {
			return true, err
		}
		variables = append(variables, certificates.CopiesVariable+"="+folder)
	}
	code, err := u.run(a, variables...)
	if err != nil {
		fmt.Fprintf(a.stderr, "The files are checked only as root, since imapd cannot run as %s: %v\n", u.name, err)
		return false, nil
	}
	if code == 0 {
		return true, nil
	}
	if code == exitFaults {
		fmt.Fprintf(a.stdout, "Root can use all files, but the service runs as the user %s.\n", u.name)
	}
	return true, &exitError{code: code}
}
