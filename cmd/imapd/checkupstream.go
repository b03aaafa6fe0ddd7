package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/proxy/oauth/tokenfile"
	"github.com/starling-mail/starling/internal/setup/signin"
	"github.com/starling-mail/starling/internal/setup/upstreamcheck"
	"github.com/starling-mail/starling/mailbox"
)

// Exit codes of check-upstream, in addition to 0, exitUsage and exitFaults.
const (
	exitNoUpstream = 1 // no connection, or the backend does not work
	exitNoLogin    = 4
)

type checkUpstreamFlags struct {
	user         string
	passwordFile string
	tokenFile    string
	stdin        bool
	options      upstreamcheck.Options
}

func (a *app) checkUpstreamCommand() *cobra.Command {
	var f checkUpstreamFlags
	cmd := &cobra.Command{
		Use:   "check-upstream --user NAME",
		Short: "Test a user's backend, and show which features clients get",
		Long: `Log in on the user's [[upstream]] as Starling would for a client. Print the backend's
capabilities, and for each feature whether clients get it from the backend (native), from
Starling (emulated) or not at all (absent). This also works before the first start:
a running node is only asked for the user's backend.

The test changes nothing on the backend. It opens --mailbox read-only, measures NOOP, and
tries IDLE and NOTIFY. With --write it also creates a mailbox, appends three small messages,
measures how soon the backend reports them to a second connection, and deletes the mailbox.

If the [[upstream]] has pop3, managesieve or submission, the test logs in there too, and says
whether the backend accepts the clients' addresses by XCLIENT. With lmtp, it asks whether the
backend accepts the user as a recipient. It sends no mail.

To find the backend's connection limit, the test briefly opens up to --connections for the
user. Meanwhile the backend may refuse others, so use --connections 1 for regular monitoring.
At Dovecot's limit it logs in once more, for the client address ` + upstreamcheck.ProbeClient + `: this shows
whether Dovecot trusts the node.

Finally, the test tries a wrong password for a made-up user, unless probe_passwords is false.
If "tokens" is set and you give a password, it also tries a wrong token. The user's own name
follows only if the made-up user passes the backend's check. The test warns if the backend
then accepts the login, or if it offers login methods that Starling lacks. Warnings do not
change the exit code.

--wrong-password always tries the user's own name, even if probe_passwords is false. This
finds a backend that skips the check only for users whom it knows. The failed login can
count towards locking the account, so do not use this flag for regular monitoring.

The command asks for the password, unless you use --password-file or --password-stdin.
--token-file logs in with an OAuth 2.0 token instead, using the first mechanism in "tokens"
of the [[upstream]]. An [[upstream]] with login = "oauth" needs neither: the test uses the
user's grant, or the application's credentials.

Exit codes: 0 all is well; 1 no connection, or the backend does not work; 2 wrong usage or
configuration, or the user matches no [[upstream]]; 3 usable, but with faults: IDLE or another
protocol does not work, a change was not reported within --wait, or the certificate expires
within --cert-days; 4 login refused.`,
		Example: `  imapd check-upstream --user alice@example.org
  imapd check-upstream --user canary@example.org --password-file /etc/imapd/canary --write --connections 1`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signalContext(cmd.Context())
			defer stop()
			return a.checkUpstream(ctx, f)
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&f.user, "user", "u", "", "login `name`, as typed into a mail client")
	flags.StringVar(&f.passwordFile, "password-file", "", "`file` whose first line is the password")
	flags.StringVar(&f.tokenFile, "token-file", "", "`file` with an OAuth 2.0 token, or with the credentials to get tokens")
	flags.BoolVar(&f.stdin, "password-stdin", false, "read the password from the first line of standard input")
	flags.StringVar(&f.options.Mailbox, "mailbox", "INBOX", "`name` of the mailbox to test with, as on the backend")
	flags.BoolVar(&f.options.Write, "write", false, "create a mailbox and measure how soon the backend reports changes")
	flags.BoolVar(&f.options.WrongPassword, "wrong-password", false, "try a wrong password under the user's own name")
	flags.DurationVar(&f.options.Wait, "wait", 10*time.Second, "how long to wait for the backend to report a change, or to accept another connection")
	flags.IntVar(&f.options.CertDays, "cert-days", 14, "report a fault if the certificate expires within this number of days")
	flags.IntVar(&f.options.Connections, "connections", upstreamcheck.DefaultConnections,
		"open up to this `number` of connections to find the backend's limit")
	cmd.MarkFlagsMutuallyExclusive("password-file", "password-stdin", "token-file")
	return cmd
}

func (a *app) checkUpstream(ctx context.Context, f checkUpstreamFlags) error {
	switch {
	case f.user == "":
		return usageErrorf("give --user, the name of an account on the backend")
	case f.options.Wait <= 0:
		return usageErrorf("--wait must be more than 0")
	case f.options.CertDays < 0:
		return usageErrorf("--cert-days must not be negative")
	}
	if f.options.Connections < 1 {
		return usageErrorf("--connections must be at least 1")
	}
	c, names, err := a.names()
	if err != nil {
		return &exitError{exitUsage, err}
	}
	name, err := names.Normalize(f.user)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	target, err := upstreamcheck.Locate(ctx, c, name)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	u := target.Upstream
	login := proxy.Login{Name: name}
	if u.Login == config.LoginOAuth {
		login.TokenOwner = name
	}
	if u.Login == config.LoginOAuth && f.tokenFile == "" {
		stored, _ := signin.StoredGrant(appControl{a}, name) // upstreamLogin reports the error
		login.TokenOwner = cmp.Or(stored.SignInName, stored.Delegate, name)
	}
	login.Credentials, err = a.upstreamLogin(ctx, u, f, c.Server.DataDir, name)
	if e, ok := errors.AsType[*exitError](err); ok {
		return e
	}
	if _, unreachable := errors.AsType[*imapclient.NetworkError](err); unreachable {
		return err // the provider of tokens
	}
	if err != nil {
		return &exitError{exitUsage, err}
	}
	o := f.options
	o.Login = login
	o.Names = names
	o.Report = func(step upstreamcheck.Step) { fmt.Fprintf(a.stdout, "%-13s %s\n", step.Label, step.Text) }
	if u.Lookup != "" {
		o.Sources, err = node.Sources(c, names, nil)
		if err != nil {
			return &exitError{exitUsage, err}
		}
		defer o.Sources.Close()
	}
	return checkOutcome(upstreamcheck.Run(ctx, target, o))
}

// checkOutcome returns the error, with its exit code, for the outcome of a check.
func checkOutcome(result upstreamcheck.Result, err error) error {
	failure, _ := errors.AsType[*upstreamcheck.Failure](err)
	switch {
	case failure != nil && failure.LoginRefused:
		return &exitError{exitNoLogin, err}
	case err != nil:
		return &exitError{exitNoUpstream, err}
	case len(result.Faults) > 0:
		return &exitError{exitFaults, errors.New(strings.Join(result.Faults, "; "))}
	}
	return nil
}

// upstreamLogin reads the credentials of the user from a file, standard input or the terminal. On
// the command line they would not be safe, because all users of the machine can read them there.
func (a *app) upstreamLogin(
	ctx context.Context, u *config.Upstream, f checkUpstreamFlags, dataDir, user string,
) (c auth.Credentials, err error) {
	switch {
	case u.Login == config.LoginOAuth && (f.passwordFile != "" || f.stdin):
		err = fmt.Errorf(`the [[upstream]] %s has login = "oauth", so the test needs no password: leave it out`, u.Name)
	case u.Login == config.LoginOAuth && f.tokenFile == "":
		c.Mechanism = auth.XOAuth2
		c.Token, err = a.grantToken(user)
	case f.passwordFile != "":
		c.Password, err = firstLine("--password-file", f.passwordFile)
	case f.stdin:
		c.Password, err = a.password(passwordSource{stdin: true})
	case f.tokenFile == "":
		c.Password, err = a.askPassword("Password: ", "--password-file or --password-stdin")
	case len(u.Tokens) == 0:
		err = fmt.Errorf("--token-file: \"tokens\" is empty for the [[upstream]] %s", u.Name)
	default:
		c.Mechanism = strings.ToUpper(u.Tokens[0])
		c.Token, err = a.accessToken(ctx, f.tokenFile, dataDir, user)
	}
	return c, err
}

// grantToken returns the server's own token for a user.
func (a *app) grantToken(user string) (string, error) {
	token, err := a.do(admin.GetAccessToken{User: user})
	switch {
	case mailbox.KindOf(err) == mailbox.NoPerm:
		return "", &exitError{exitNoLogin, err}
	case err != nil:
		return "", &exitError{exitNoUpstream, err}
	}
	return token, a.endControl() // a server may start during the test
}

// accessToken returns the user's token from a token file. The server may use the same file, so a
// renewed refresh token goes where the server would save it.
func (a *app) accessToken(ctx context.Context, file, dataDir, user string) (string, error) {
	tokens, err := tokenfile.Open(file)
	if err != nil {
		return "", fmt.Errorf("--token-file: %w", err)
	}
	tokens.SaveIn(dataDir)
	tokens.OnWarning(a.warnOfTokenFile)
	return tokens.Token(ctx, user)
}
