package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/emersion/go-imap/v2"
	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/admin"
	"github.com/starling-mail/starling/internal/mailwatch"
	"github.com/starling-mail/starling/internal/tokenfile"
	"github.com/starling-mail/starling/mailstore/upstream/conn"
)

func (a *app) watchCommand() *cobra.Command {
	var f importFrom
	o := mailwatch.Single{Out: a.stdout, Say: func(text string) { fmt.Fprintln(a.stderr, printable(text)) }}
	cmd := &cobra.Command{
		Use:   "watch --upstream SERVER --user NAME",
		Short: "Print a line of JSON for each new mail on any IMAP server",
		Long: `Print a line of JSON for each new mail of an account on any IMAP server, until interrupted.
This needs no configuration, and changes nothing on the server. After a failure it connects
again, and prints the mail that has arrived meanwhile. See docs/guides/watch.md.`,
		Example: `  imapd watch --upstream imap.example.org --user alice | jq -r .message.subject
  imapd watch --upstream imap.example.org --user alice --password-file pw --state alice.json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if f.url == "" || o.User == "" || f.tokenFile != "" && f.passwordFile != "" || o.Interval < time.Second {
				return &exitError{exitUsage, errors.New("give --upstream and --user, at most one of --password-file and --token-file, and an --interval of 1s or more")}
			}
			if o.Dialer, err = f.tls.dialer("--upstream", f.url); err != nil {
				return &exitError{exitUsage, err}
			}
			if o.Login, err = a.watchLogin(&f, o.User); err != nil {
				return err
			}
			ctx, stop := signalContext(cmd.Context())
			defer stop()
			if err := o.Run(ctx); err != nil {
				return errors.New(printable(err.Error()) + importAdvice(err))
			}
			return nil
		},
	}
	s := cmd.Flags()
	s.StringVar(&f.url, "upstream", "", "the `server`: host or host:port for TLS, or imap://host for STARTTLS")
	s.StringVar(&o.User, "user", "", "the login `name`")
	s.StringArrayVar(&o.Mailboxes, "mailbox", []string{"INBOX"}, "`name` of a mailbox to watch, with / between levels (repeatable)")
	s.StringVar(&o.State, "state", "", "`file` that keeps the position, so that the next run continues there")
	s.DurationVar(&o.Interval, "interval", time.Minute, "time between comparisons, which find mail that the server has not reported")
	s.StringVar(&f.passwordFile, "password-file", "", "`file` with the password in its first line (default: ask)")
	s.StringVar(&f.tokenFile, "token-file", "", "`file` with an OAuth 2.0 token, or with the credentials to get tokens")
	f.tls.flags(cmd, "")
	return cmd
}

// watchLogin returns the function that gives the credentials for each login.
func (a *app) watchLogin(f *importFrom, user string) (func(context.Context, imap.CapSet) (conn.Auth, error), error) {
	if f.tokenFile != "" {
		tokens, err := tokenfile.Open(f.tokenFile)
		return tokens.Login(user), err
	}
	password, err := a.importPassword(f)
	return func(context.Context, imap.CapSet) (conn.Auth, error) { return conn.Password(user, password), nil }, err
}

func (a *app) eventsWatches() *cobra.Command {
	var failing bool
	cmd := &cobra.Command{
		Use:     "watches",
		Short:   "Show the accounts on upstreams that are watched without clients",
		Example: "  imapd events watches --failing",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			list, err := all(a, admin.ListWatches{})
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
			return show(a, list, "USER\tMAILBOXES\tLAST MAIL\tLAST RESET\tSINCE\tSTATE", func(w admin.Watch) []any {
				return []any{w.User, len(w.Mailboxes), at(w.LastMail), at(w.LastReset), at(w.Since), cmp.Or(printable(w.Error), "watching")}
			})
		},
	}
	cmd.Flags().BoolVar(&failing, "failing", false, "show only the watches that do not work")
	return a.withJSON("a JSON list", cmd)
}
