package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/network/hostport"
	"github.com/starling-mail/starling/internal/proxy/oauth/oauthprovider"
	"github.com/starling-mail/starling/internal/setup/signin"
	"github.com/starling-mail/starling/internal/setup/upstreamcheck"
)

// oauthLoginFlags are the flags of imapd oauth login.
type oauthLoginFlags struct {
	how      signInFlags
	delegate string

	tokenFile string
	server    string
	tls       importTLS
	client    signin.ClientOptions
}

const withTokenFile = "with --token-file: "

func (a *app) oauthLogin() *cobra.Command {
	var f oauthLoginFlags
	cmd := &cobra.Command{
		Use:   "login USER",
		Short: "Sign a user in to Microsoft, Google or an OpenID provider",
		Long: `Sign a user in at the provider, test the token with each protocol that will use it, and keep the grant.
The browser may be on another machine.

The grant goes to the server, whose configuration sets the provider: the user's [[upstream]] has
login = "oauth". Clients then log in with passwords from "imapd user app-password add".

With --token-file the grant goes to a file for "imapd watch" and "imapd import". This needs no
configuration: flags specify the provider and your application there. See docs/guides/watch.md#token-files.`,
		Example: `  imapd oauth login alice@example.org
  imapd oauth login sales@example.org --delegate alice@example.org
  imapd oauth login alice@example.org --token-file alice.json --tenant example.org --client-id ID
  imapd oauth login alice@gmail.com --token-file alice.json --client-file client_secret.json
  imapd oauth login alice --token-file alice.json --upstream imap.example.org \
      --issuer https://id.example.org --client-id ID`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := signalContext(cmd.Context())
			defer stop()
			if f.tokenFile != "" {
				return a.loginToFile(ctx, args[0], &f)
			}
			return a.loginToServer(ctx, args[0], &f)
		},
	}
	s := cmd.Flags()
	s.StringVar(&f.delegate, "delegate", "", "USER is a shared mailbox, which this `user` may open")
	s.StringVar(&f.tokenFile, "token-file", "", "write the grant to this `file` instead of giving it to the server")
	s.StringVar(&f.server, "upstream", "",
		withTokenFile+"the IMAP `server`: host or host:port for TLS, or imap://host for STARTTLS (default: Microsoft's or Google's)")
	f.how.add(cmd, "")
	addClientFlags(cmd, &f.client, withTokenFile)
	f.tls.flags(cmd, withTokenFile)
	return cmd
}

// loginToServer gives the server a user's grant, or a delegate for a shared mailbox.
func (a *app) loginToServer(ctx context.Context, name string, f *oauthLoginFlags) error {
	server, err := a.signInServer(f.how, upstreamcheck.KeyNames)
	if err != nil {
		return err
	}
	var user string
	if f.delegate == "" {
		user, err = server.SignIn(ctx, name)
	} else {
		user, err = server.SetDelegate(ctx, name, f.delegate)
	}
	if err != nil {
		return err
	}
	passwords, err := a.do(admin.ListAppPasswords{User: user})
	if err != nil {
		return err
	}
	if len(passwords) > 0 {
		return a.printf("Signed in. The app passwords of %s work with the new grant.\n", user)
	}
	return a.printf("Signed in. Give each client of %s a password of its own:\n"+
		"  imapd user app-password add %s --name Scanner\n",
		user, display.ShellWord(user))
}

// signInServer loads the configuration, and returns the server that takes grants. Advice has the
// given names of settings.
func (a *app) signInServer(how signInFlags, settings upstreamcheck.SettingNames) (*signin.Server, error) {
	c, names, err := a.names()
	if err != nil {
		return nil, fmt.Errorf("%w\nA grant for \"imapd watch\" or \"imapd import\" needs no configuration: give --token-file", err)
	}
	return &signin.Server{
		Config:       c,
		ConfigFile:   a.configFile,
		Names:        names,
		SettingNames: settings,
		Prompt:       a.signInPrompt(how),
		Control:      appControl{a},
	}, nil
}

// loginToFile signs a user in, and writes a token file.
func (a *app) loginToFile(ctx context.Context, user string, f *oauthLoginFlags) error {
	client, err := f.client.Settings(hostport.ServerHost(f.server), int(f.how.port))
	if err != nil {
		return err
	}
	server := f.server
	if server == "" && client.Issuer == "" { // another issuer's tokens must not go to the preset's server
		server, _, _ = oauthprovider.Servers(client.Provider)
	}
	if server == "" {
		return usageErrorf("--upstream is missing: name the IMAP server that accepts the tokens of this issuer")
	}
	dialer, err := f.tls.dialer("--upstream", server)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	err = signin.ToFile(ctx, signin.FileOptions{
		File:     f.tokenFile,
		User:     user,
		Delegate: f.delegate,
		Client:   client,
		Dialer:   dialer,
		Explain:  func(err error) string { return display.Printable(err.Error()) + importAdvice(err) },
		Prompt:   a.signInPrompt(f.how),
	})
	if err != nil {
		return err
	}
	return a.printf("Signed in. %s opens the mail of %s: keep it secret. To use it:\n"+
		"  imapd watch --upstream %s --user %s --token-file %s\n",
		f.tokenFile, user, display.ShellWord(server), display.ShellWord(user), display.ShellWord(f.tokenFile))
}
