package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
	"github.com/starling-mail/starling/internal/setup"
	"github.com/starling-mail/starling/internal/setup/signin"
)

func (a *app) oauthCommand() *cobra.Command {
	return group(&cobra.Command{
		Use:   "oauth",
		Short: "Sign users in to Microsoft 365 or Gmail, and manage their grants",
		Long: `Sign users in to an OAuth 2.0 provider, and manage their grants. With a grant, Starling logs in to
the user's mail server by tokens, and clients without OAuth use passwords that Starling issues.
See docs/guides/oauth.md.`,
	}, a.oauthLogin(), a.oauthList(), a.oauthRemove())
}

func (a *app) oauthList() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "list",
		Short: "List the server's grants and their states",
		Long: `List the server's grants. Below the table is the remedy for each grant that does not work.

  GRANT      own; that of a delegate; or the application's, for all users of the [[upstream]]
  SIGNED IN  time of the sign-in
  REFRESHED  time of the last new access token`,
		Args: noArguments,
		RunE: func(*cobra.Command, []string) error { return a.listGrants() },
	})
}

func (a *app) listGrants() error {
	grants, err := a.do(admin.ListGrants{})
	if err != nil {
		return err
	}
	err = a.show(grants, "USER\tUPSTREAM\tGRANT\tSTATE\tSIGNED IN\tREFRESHED", func(g admin.Grant) []any {
		signedIn := cmp.Or(minuteOf(g.Created), "-")
		refreshed := cmp.Or(minuteOf(g.Refreshed), "-")
		return []any{cmp.Or(g.User, "*"), cmp.Or(g.Upstream, "-"), grantKind(g), g.State, signedIn, refreshed}
	})
	if err != nil || a.json {
		return err
	}
	printGrantProblems(a.stdout, grants)
	return nil
}

// printGrantProblems prints each cause with its remedy once, after the users who have it.
func printGrantProblems(w io.Writer, grants []admin.Grant) {
	type problem struct{ cause, remedy string }
	var problems []problem
	users := make(map[problem][]string)
	for _, g := range grants {
		if g.Remedy == "" {
			continue
		}
		p := problem{cmp.Or(g.Detail, string(g.State)), g.Remedy}
		if users[p] == nil {
			problems = append(problems, p)
		}
		users[p] = append(users[p], cmp.Or(g.User, g.Upstream))
	}
	for _, p := range problems {
		fmt.Fprintf(w, "\n%s: %s\n  %s\n", strings.Join(users[p], ", "), display.Printable(p.cause), p.remedy)
	}
}

func grantKind(g admin.Grant) string {
	switch {
	case g.Application:
		return "application"
	case g.Delegate != "":
		return "delegate " + g.Delegate
	}
	return "own"
}

func (a *app) oauthRemove() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "remove [USER]",
		Short: "Delete a grant, and revoke it at the provider",
		Long: `Delete a user's grant from the server, and end the user's connections. App passwords stay, and work
again after the next sign-in. With --token-file, delete this file instead.

The grant is revoked if the provider has an endpoint for that; Microsoft has none. Google then ends
all grants of this account for the application, also those in other token files.`,
		Example: `  imapd oauth remove alice@example.org
  imapd oauth remove --token-file alice.json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case file == "" && len(args) == 1:
				return a.removeGrant(args[0])
			case file != "" && len(args) == 0:
				return a.removeTokenFile(cmd.Context(), file)
			}
			return usageErrorf("give either a user or --token-file")
		},
	}
	cmd.Flags().StringVar(&file, "token-file", "", "revoke the grant in this `file`, and delete the file")
	return a.withJSON("a JSON object", cmd)
}

func (a *app) removeGrant(user string) error {
	removed, err := a.do(admin.RemoveGrant{User: user})
	if err != nil {
		return err
	}
	if len(removed.Shared) > 0 {
		fmt.Fprintf(a.stderr, "These shared mailboxes have used the grant, and need a delegate again: %s\n",
			strings.Join(removed.Shared, ", "))
	}
	return a.tellRemoved("the grant of "+user, removed)
}

func (a *app) removeTokenFile(ctx context.Context, file string) error {
	dirs, err := a.serverTokenDirs()
	if err != nil {
		return fmt.Errorf("%s stays, because the server may have saved its current refresh token: %w", file, err)
	}
	revoked, err := tokenfile.Remove(ctx, file, dirs...)
	if err != nil {
		return signin.WithRemedy(err)
	}
	removed := admin.RemovedGrant{Revoked: revoked}
	if !revoked {
		removed.Reason = "the file names no provider with a revocation endpoint"
	}
	return a.tellRemoved(file, removed)
}

// serverTokenDirs returns the directory in which the server saves the renewed tokens of read-only
// files, if there is one. Without --config, a user needs neither a server nor the right to its files.
func (a *app) serverTokenDirs() ([]string, error) {
	optional := a.configFile == setup.DefaultConfigFile
	dataDir, _, err := config.ServerPaths(a.configFile)
	if err == nil {
		_, err = os.Stat(dataDir + "/.") // needs the right to enter the directory
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
	}
	switch {
	case err == nil:
		return []string{dataDir}, nil
	case optional && errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case optional && errors.Is(err, fs.ErrPermission):
		fmt.Fprintf(a.stderr, "warning: if the server has saved a renewed token of this file, it stays: %v\n", err)
		return nil, nil
	}
	return nil, err
}

func (a *app) tellRemoved(name string, removed admin.RemovedGrant) error {
	switch {
	case a.json:
		return printJSON(a.stdout, removed)
	case removed.Revoked:
		return a.printf("Removed %s. The provider has revoked it.\n", name)
	case removed.Reason == "":
		return a.printf("Removed %s. The delegate's own grant stays.\n", name)
	}
	return a.printf("Removed %s. It is not revoked: %s.\nTo end it, withdraw the application's access at the provider.\n",
		name, display.Printable(removed.Reason))
}

// remindOfOAuthKey tells the operator of a restored store about the key, if there is one.
func (a *app) remindOfOAuthKey() {
	c, err := a.config()
	if err != nil {
		return // a restore needs no configuration
	}
	_, err = os.Stat(c.Proxy.OAuthKeyFile)
	if err == nil {
		fmt.Fprintf(a.stderr, "The backup does not include %s, which its OAuth grants need: keep this file.\n", c.Proxy.OAuthKeyFile)
	}
}
