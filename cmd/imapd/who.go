package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/node"
	"github.com/starling-mail/starling/mailbox"
)

// whoResult is the output of "imapd who --json".
type whoResult struct {
	Connections []admin.Connection `json:"connections"`
	Unanswered  []string           `json:"unanswered,omitempty"` // nodes that did not answer
}

func (a *app) whoCommand() *cobra.Command {
	var check bool
	cmd := a.withJSON("a JSON object", &cobra.Command{
		Use:   "who [USER]",
		Short: "Show the clients on all nodes, or why a user's mail is late",
		Long: `Show the clients that are logged in, on all nodes of the cluster:

  USER          "alice (by root)" means that the administrator root has logged in for alice
  CLIENT        name and version, if the client has sent them; the protocol if it is not IMAP
  TLS           TLS version; "none" without TLS
  MAILBOX       the selected mailbox
  SINCE         time of the login
  IDLE          time since the last command; clients that wait for mail send one every half hour
  SESSION       identifies the login for "imapd kick --session"; also in the log
  APP PASSWORD  the name of the one with which the client has logged in

Clients that do not read their responses, or keep sending bad commands, get a PROBLEM line.

With a USER, who need not be logged in, also show:

  - the backend, why it was chosen, and its problems;
  - each node's connections to the backend, and the backend's limit if it was reached;
  - for each selected mailbox how it is watched (NOTIFY, IDLE or polling), by which node, and when
    it last reported a change;
  - the user's slow logins of the last hour;
  - the last refused commands and logins, with the backend's responses.

The console shows the same on the user's page. See docs/guides/late-mail.md.

Exit codes: 0 all nodes have answered; 1 a node did not answer, there is no such user, or the
command failed; 2 wrong usage.`,
		Example: `  imapd who
  imapd who alice@example.org`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			user := strings.Join(args, "")
			if user != "" {
				return a.whoUser(user, check)
			}
			if check {
				return usageErrorf("--check needs a USER")
			}
			return a.whoClients()
		},
	})
	cmd.Flags().BoolVar(&check, "check", false,
		"first check the user's watched mailboxes on the backend, and wait five seconds for its answers")
	return cmd
}

// whoClients prints the clients of all users.
func (a *app) whoClients() error {
	found := whoResult{Connections: []admin.Connection{}}
	err := a.each(admin.ListConnections{}, func(i admin.ConnectionItem) {
		if i.Connection != nil {
			found.Connections = append(found.Connections, *i.Connection)
		}
		found.Unanswered = append(found.Unanswered, i.Unanswered...)
	})
	if err != nil {
		return err
	}
	slices.SortFunc(found.Connections, byLogin)
	if a.json {
		err = printJSON(a.stdout, found)
	} else {
		err = showWho(a.stdout, found, time.Now())
	}
	return cmp.Or(err, unansweredError(found.Unanswered))
}

func showWho(out io.Writer, found whoResult, now time.Time) error {
	err := writeClients(out, found.Connections, found.Unanswered, now)
	for _, c := range found.Connections {
		if trouble := c.Trouble(); trouble != "" && err == nil {
			_, err = fmt.Fprintf(out, "PROBLEM: the client of %s at %s (session %s) %s\n", display.Printable(c.User), c.Address, c.LoginID, trouble)
		}
	}
	return err
}

// writeClients writes a table of connections, and their number.
func writeClients(out io.Writer, list []admin.Connection, unanswered []string, now time.Time) error {
	if len(list) == 0 {
		text := "No clients are connected."
		if len(unanswered) > 0 {
			text = "No clients are connected to the nodes that have answered."
		}
		_, err := fmt.Fprintln(out, text)
		return err
	}
	const columns = "USER\tADDRESS\tCLIENT\tTLS\tMAILBOX\tSINCE\tIDLE\tSESSION\tNODE\tAPP PASSWORD"
	err := writeTable(out, list, columns, func(c admin.Connection) []any { return clientRow(c, now) })
	if err != nil {
		return err
	}
	users, nodes := map[string]bool{}, map[string]bool{}
	for _, c := range list {
		users[c.User] = true
		nodes[c.Node] = true
	}
	_, err = fmt.Fprintf(out, "%s of %s on %s\n",
		display.Count(len(list), "connection"), display.Count(len(users), "user"), display.Count(len(nodes), "node"))
	return err
}

func clientRow(c admin.Connection, now time.Time) []any {
	user := c.User
	if c.Agent != "" {
		user += " (by " + c.Agent + ")"
	}
	return []any{
		display.Printable(user),
		c.Address,
		cmp.Or(display.Printable(c.Client), c.Protocol, "-"),
		cmp.Or(strings.TrimPrefix(c.TLS, "TLS "), "none"),
		cmp.Or(display.Printable(c.Mailbox), "-"),
		c.Since.Local().Format("2006-01-02 15:04"),
		idleTime(now.Sub(c.Active)),
		c.LoginID,
		cmp.Or(c.Node, "-"),
		cmp.Or(display.Printable(c.AppPassword), "-"),
	}
}

// idleTime formats a duration in its largest unit. A negative duration counts as 0: the clocks of
// nodes may differ a little.
func idleTime(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", max(d, 0)/time.Second)
	case d < time.Hour:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%dh", d/time.Hour)
}

// unansweredError returns an error that names the nodes without an answer, or nil if all have answered.
func unansweredError(nodes []string) error {
	if len(nodes) == 0 {
		return nil
	}
	return &exitError{exitFailure, fmt.Errorf(`no answer from %s: "imapd status" may show why`, strings.Join(nodes, ", "))}
}

func (a *app) kickCommand() *cobra.Command {
	var which admin.Selection
	cmd := &cobra.Command{
		Use:   "kick USER | --address ADDRESS | --session SESSION",
		Short: "Disconnect clients on all nodes",
		Long: `Disconnect clients on all nodes of the cluster. This ends the connections of a user, those from an
address or network, or the one with the given SESSION in the output of "imapd who". The clients may
log in again. To prevent this, use "imapd user lock", or "imapd user passwd" if somebody else
knows the password: both end the connections too. If a backend checks the password, lock the user
on the backend.

With a USER, the user's logins to the console end too. The nodes also forget the user's cached
passwords, so the next login is checked against the store or the source. The command names
the access that it leaves: app passwords, and clients that have logged in to a backend with another
spelling of the name.

Exit codes: 0 all nodes have answered; 1 a node did not answer, so connections may remain there, or
there is no such user, or the command failed; 2 wrong usage.`,
		Example: `  imapd kick alice@example.org
  imapd kick --address 203.0.113.7
  imapd kick --address 2001:db8:1:2::/64
  imapd kick --session k3x7qa-1204`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			given := len(args)
			which.User = strings.Join(args, "")
			for _, name := range []string{"address", "session"} {
				if cmd.Flags().Changed(name) {
					given++
				}
			}
			if given != 1 || which == (admin.Selection{}) {
				return usageErrorf("name a user, an --address or a --session")
			}
			ended, err := a.do(admin.Disconnect{Selection: which})
			if err == nil {
				err = a.reviewKick(which.User, ended)
			}
			if err != nil {
				return err
			}
			if a.json {
				err = printJSON(a.stdout, ended)
			} else {
				_, err = fmt.Fprint(a.stdout, endedText(ended))
			}
			return cmp.Or(err, unansweredError(ended.Unanswered))
		},
	}
	cmd.Flags().StringVar(&which.Address, "address", "", "IP `address` or network of the clients")
	cmd.Flags().StringVar(&which.LoginID, "session", "", "the connection with this `SESSION` in the output of \"imapd who\"")
	return a.withJSON("a JSON object", cmd)
}

// reviewKick warns of access that a kick has left, and returns an error if its user is unknown.
func (a *app) reviewKick(user string, ended admin.Ended) error {
	if ended.StoreError != "" { // further questions would wait for the store
		const format = "the store does not answer, so it is unknown whether %s is an alias, or has app passwords: %s"
		a.warn(fmt.Sprintf(format, user, ended.StoreError))
		return nil
	}
	if ended.Connections == 0 {
		if err := a.checkUser(user); err != nil {
			return err
		}
	}
	if ended.Connections == 0 && len(ended.Unanswered) == 0 {
		a.warn(`no connection matched, so none was ended; "imapd who" shows the names and addresses in use`)
	}
	if user != "" {
		a.warnOfRemainingAccess(user)
	}
	return nil
}

// checkUser returns an error if name is invalid or certainly unknown. It accepts the empty name,
// the name of a removed user, and any name that matches a backend, which alone knows its users.
func (a *app) checkUser(name string) error {
	c, names, err := a.names()
	if name == "" || err != nil {
		return nil // the server has answered, although the configuration has faults
	}
	if normal, err := names.Normalize(name); err != nil || c.Upstream(normal) >= 0 {
		return err
	}
	u, err := a.userNamed(name)
	if err != nil || u != nil {
		return nil
	}
	if removed, _ := a.do(admin.WasRemoved{User: name}); removed { // scripts kick a user after the removal
		return nil
	}
	reason := "no such user"
	if c.Store.Kind == config.StoreNone {
		reason = node.NoUpstream
	}
	return &mailbox.Error{Kind: mailbox.NonExistent, Op: "find user " + a.normalized(name), Text: reason}
}

func endedText(e admin.Ended) string {
	return fmt.Sprintf("ended %s on %s\n", display.Count(e.Connections, "connection"), display.Count(e.Nodes, "node"))
}

// tellLoggedOut prints how many connections have ended because of the latest change to a user,
// unless there were none, and whether others still have rights on the user's mailboxes. It prints
// to standard error. Call it after a new password, and after a user was disabled or removed.
func (a *app) tellLoggedOut(user string) error {
	ended, err := a.do(admin.CountLoggedOut{User: user})
	switch {
	case mailbox.KindOf(err) == mailbox.Cannot: // no server is running here
		return nil
	case err != nil: // the change itself has succeeded
		_, err = fmt.Fprintf(a.stderr, "cannot count the connections that have ended: %v\n", err)
		return err
	}
	if ended.Connections > 0 || len(ended.Unanswered) > 0 {
		fmt.Fprint(a.stderr, endedText(ended))
		if missing := unansweredError(ended.Unanswered); missing != nil {
			fmt.Fprintln(a.stderr, "the connections on other nodes end soon:", missing)
		}
	}
	if ended.Grants > 0 {
		fmt.Fprintf(a.stderr, "others still have rights on mailboxes of %s: see \"imapd acl list %s\"\n", user, display.ShellWord(user))
	}
	return nil
}

// byLogin compares connections by user, then by the time of the login.
func byLogin(a, b admin.Connection) int {
	return cmp.Or(cmp.Compare(a.User, b.User), a.Since.Compare(b.Since), cmp.Compare(a.LoginID, b.LoginID))
}
