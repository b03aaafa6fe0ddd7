package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/telemetry/tracing"
)

// defaultTraceDuration covers a client that checks for mail every five minutes, twice.
const defaultTraceDuration = 10 * time.Minute

func (a *app) traceCommand() *cobra.Command {
	var o admin.Trace
	cmd := &cobra.Command{
		Use:   "trace [USER]",
		Short: "Trace a user's connections live, on all nodes",
		Long: `Show the protocol between a user's clients and Starling, and between Starling and the
backend: IMAP, POP3, ManageSieve, submission and LMTP, on all nodes, also on connections
that are already open. Failed logins of USER are included. --address also shows clients
that never name a user.

Each line has the time, the node, the session (as in "imapd who" and the log), the
connection, and one of these marks:

  >   a command: from a client on client-N, from Starling on server-N
  <   a response
  <m  a response from the cache: the backend was not asked
  *   an event, such as a login or the end of the connection

Passwords and tokens are hidden; the user name of a login is shown, as in the log. Literals
and messages appear as their size, unless --content is given. Each node logs who started
the trace. If lines come faster than they are read, they are dropped and counted; clients
never wait for a trace.

Exit codes: 0 the time is over, or the trace was interrupted; 1 a node was not traced for
some of the time, or the command failed; 2 wrong usage.`,
		Example: `  imapd trace alice@example.org
  imapd trace --address 192.0.2.7 --duration 1m
  imapd trace alice@example.org --json > alice.jsonl`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			o.User = strings.Join(args, "")
			if err := checkTrace(o); err != nil {
				return &exitError{exitUsage, err}
			}
			return a.trace(o)
		},
	}
	cmd.Flags().StringVar(&o.Address, "address", "", "only clients with this IP `address`, or in a network such as 192.0.2.0/24")
	cmd.Flags().BoolVar(&o.Content, "content", false, "also show literals, messages and Sieve scripts")
	cmd.Flags().DurationVar(&o.Duration, "duration", defaultTraceDuration, "end the trace after this `time`, at most 24h")
	return a.withJSON("a JSON object for each line", cmd)
}

func checkTrace(o admin.Trace) error {
	_, err := admin.Selection{Address: o.Address}.Network()
	switch {
	case o.User == "" && o.Address == "":
		return errors.New("name a user, or give --address")
	case err != nil:
		return fmt.Errorf("--address: %q is not an IP address or network", o.Address)
	case o.Duration <= 0 || o.Duration > tracing.MaxDuration:
		return errors.New("--duration must be above 0 and at most 24h")
	}
	return nil
}

func (a *app) trace(o admin.Trace) error {
	c, err := a.control()
	if err != nil {
		return err
	}
	// The name may be wrong in the client too, so an unknown user is no reason to stop.
	unknown := a.checkUser(o.User)
	running := c.Store == nil // otherwise this process has opened the store, and the trace fails
	if unknown != nil && running {
		fmt.Fprintf(a.stderr, "imapd: %v; only attempts with this name will be shown\n", unknown)
	}
	var untraced []string // nodes
	var writeErr error
	printer := tracePrinter{out: a.stdout, json: a.json}
	err = c.Service.Each(c.ctx, o, func(l tracing.Line) {
		if l.Kind == tracing.Unanswered && !slices.Contains(untraced, l.Node) {
			untraced = append(untraced, l.Node)
		}
		writeErr = cmp.Or(writeErr, printer.print(l))
		if writeErr != nil {
			c.stop()
		}
	})
	switch {
	case writeErr != nil:
		return writeErr
	case c.ctx.Err() != nil: // interrupted
	case err != nil:
		return err
	default:
		fmt.Fprintf(a.stderr, "The trace has ended after %v.\n", o.Duration)
	}
	if len(untraced) == 0 {
		return nil
	}
	nodes := cmp.Or(strings.Join(untraced, ", "), "this node")
	return fmt.Errorf("the trace is incomplete: lines of %s are missing", tracing.Printable(nodes))
}

// A tracePrinter prints the lines of a trace as they come.
type tracePrinter struct {
	out       io.Writer
	json      bool
	nodeWidth int // of the longest name so far
}

func (p *tracePrinter) print(l tracing.Line) error {
	l.Node = tracing.Printable(l.Node)
	if p.json {
		out := json.NewEncoder(p.out)
		out.SetEscapeHTML(false)
		return out.Encode(l)
	}
	node := cmp.Or(l.Node, "-")
	p.nodeWidth = max(p.nodeWidth, len(node))
	text := fmt.Sprintf("%s %-*s %-10s %-10s %-2s %s", l.Time.Local().Format("15:04:05.000"), p.nodeWidth, node,
		cmp.Or(l.Session, "-"), cmp.Or(l.Connection, "-"), l.Mark(), l.Text)
	_, err := fmt.Fprintln(p.out, tracing.Printable(text))
	return err
}
