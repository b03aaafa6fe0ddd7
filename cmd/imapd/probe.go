package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/network/cafile"
	"github.com/starling-mail/starling/internal/status/probe"
)

// Exit codes of probe, in addition to 0.
const (
	exitNotTold = 1 // a change was reported late or not at all, or a round failed
	exitNoProbe = 2 // the nodes were not measured; also for wrong usage
)

// probePassword is the environment variable for the password. On the command line it would not be
// safe, because all users of the machine can read it there.
const probePassword = "IMAPD_PROBE_PASSWORD"

type probeFlags struct {
	nodes              []string
	passwordFile       string
	caFile, serverName string
	verbose            bool
}

func (a *app) probeCommand() *cobra.Command {
	o := probe.DefaultOptions()
	var f probeFlags
	cmd := &cobra.Command{
		Use:   "probe --node A --node B --user NAME",
		Short: "Measure how soon changes on one node reach clients of another",
		Long: `Measure how soon changes on one node reach the clients of another, as ordinary clients
see it. The probe logs in on two or more IMAP servers with the same mail. In each round it
appends, flags and expunges a message on each node, and waits until every other node has
reported the change, by IDLE or, without IDLE, by polling (--poll). A latency is the time
from sending the command until the other node has reported the change.

Write a node as imaps://host:port (TLS), imap://host:port (STARTTLS; optional only for a server on
this machine) or plain://host:port (the password is sent in clear text). The port is
optional. A host alone means imaps://, or imap:// with port 143. name=imaps://host:port
gives the node a short name.

The password is the first line of --password-file, or the environment variable
` + probePassword + `, or the command asks for it. Ctrl-C ends the probe and prints the
measurements.

A round fails if a node is unreachable, closes the connection or refuses a command. The
other nodes are still measured, and the next round tries the node again, after a pause of
1 s that doubles up to --retry. So --count 0 runs until Ctrl-C. Only errors that would
repeat in each round end the probe, and only at the first contact: a wrong password, an
untrusted certificate, an existing --mailbox.

The probe works in a mailbox of its own, and deletes it at the end. If the probe is killed,
the mailbox stays (imapd-probe-, date, time and random letters); later probes of the same
user delete it after an hour. They do not delete a mailbox that you named by --mailbox.

Exit codes: 0 all changes were reported in time; 1 a change was not reported within --wait
or --max-latency, or a round failed; 2 nothing was measured (wrong usage, login refused, no
successful round), or the mailbox could not be deleted at the end.`,
		Example: `  imapd probe --node imap1.example.org --node imap2.example.org --user canary@example.org \
      --password-file /etc/imapd/canary
  imapd probe --node plain://127.0.0.2:1143 --node plain://127.0.0.3:1143 --user alice --count 0 --verbose`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signalContext(cmd.Context())
			defer stop()
			if err := a.probeOptions(&o, f); err != nil {
				return &exitError{exitNoProbe, err}
			}
			p := prober{stdout: a.stdout, json: a.json, verbose: f.verbose}
			return p.run(ctx, o)
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.nodes, "node", nil, "`server` to measure; give two or more")
	flags.StringVarP(&o.User, "user", "u", "", "login `name`, the same on all nodes")
	flags.StringVar(&f.passwordFile, "password-file", "", "`file` whose first line is the password")
	flags.StringVar(&o.Mailbox, "mailbox", "", "`name` of the mailbox to create; it must not exist (default: a random name)")
	flags.IntVar(&o.Count, "count", o.Count, "rounds; 0: until Ctrl-C")
	flags.DurationVar(&o.Interval, "interval", o.Interval, "pause between rounds")
	flags.DurationVar(&o.Timeout, "timeout", o.Timeout, "time limit for connecting, and for each answer")
	flags.DurationVar(&o.Wait, "wait", o.Wait, "how long to wait for a change; after that it counts as missing")
	flags.DurationVar(&o.MaxLatency, "max-latency", o.MaxLatency, "a change reported later counts as late")
	flags.DurationVar(&o.Retry, "retry", o.Retry, "longest pause after a failed round")
	flags.DurationVar(&o.Poll, "poll", o.Poll, "interval for polling a server without IDLE")
	flags.StringVar(&f.caFile, "upstream-ca", "", "PEM `file` with the CAs to trust, instead of the system's")
	flags.StringVar(&f.serverName, "upstream-name", "", "`name` that each certificate must have, instead of the node's host")
	flags.BoolVar(&a.json, "json", false, "print one JSON object at the end")
	flags.BoolVarP(&f.verbose, "verbose", "v", false, "print a line for each round, with the slowest change of each pair")
	return cmd
}

// probeOptions checks the flags and adds them to o.
func (a *app) probeOptions(o *probe.Options, f probeFlags) error {
	if len(f.nodes) < 2 || o.User == "" {
		return errors.New("give --node twice or more, and --user")
	}
	if o.Count < 0 || o.Interval < 0 || min(o.Timeout, o.Wait, o.MaxLatency, o.Retry, o.Poll) <= 0 {
		return errors.New("--count and --interval must not be negative, and the other durations must be more than 0")
	}
	for _, s := range f.nodes {
		n, err := probe.ParseNode(s)
		if err != nil {
			return fmt.Errorf("--node %w", err)
		}
		o.Nodes = append(o.Nodes, n)
	}
	roots, err := cafile.Load(f.caFile)
	if err != nil {
		return fmt.Errorf("--upstream-ca: %w", err)
	}
	o.TLS = &tls.Config{ServerName: f.serverName, RootCAs: roots}
	password, inEnvironment := os.LookupEnv(probePassword)
	switch {
	case f.passwordFile != "":
		o.Password, err = firstLine("--password-file", f.passwordFile)
	case inEnvironment:
		o.Password = password
	default:
		o.Password, err = a.askPassword("Password: ", "--password-file or "+probePassword)
	}
	return err
}

// A prober runs the probes of "imapd probe" and "imapd demo".
type prober struct {
	stdout  io.Writer
	json    bool
	verbose bool // print a line for each round
}

// run runs a probe and prints its results.
func (p prober) run(ctx context.Context, o probe.Options) error {
	failures := []probeFailure{} // not null in JSON
	printer := &roundPrinter{w: p.stdout, nodes: o.Nodes, rounds: p.verbose}
	if p.json {
		printer.w = io.Discard
	}
	printer.legend()
	o.Each = func(s probe.Sample) {
		if s.Outcome != probe.Told && len(failures) < maxFailures {
			failures = append(failures, failureOf(s))
		}
		printer.add(s)
	}
	o.Fault, o.Round = printer.fault, printer.round
	report, err := probe.Run(ctx, o)
	var failed error
	if p.json {
		out := probeResult{InTime: report.InTime() && err == nil, Report: report, Failures: failures}
		if err != nil {
			out.Error = err.Error()
		}
		failed = printJSON(p.stdout, out)
	} else {
		failed = showReport(p.stdout, report)
	}
	switch {
	case failed != nil:
		return failed
	case err != nil:
		return &exitError{exitNoProbe, err}
	case !report.InTime():
		return &exitError{code: exitNotTold}
	}
	return nil
}

// maxFailures is the largest number of failures listed in JSON. The counts include all failures.
const maxFailures = 1000

// A probeFailure is the JSON form of a change that was reported late or not at all.
type probeFailure struct {
	At      time.Time  `json:"at"`
	From    string     `json:"from"`
	To      string     `json:"to"`
	Kind    probe.Kind `json:"kind"`
	Missing bool       `json:"missing"` // false: reported late
	Latency float64    `json:"latency_ms"`
}

func failureOf(s probe.Sample) probeFailure {
	return probeFailure{
		At:      s.At,
		From:    s.From,
		To:      s.To,
		Kind:    s.Kind,
		Missing: s.Outcome == probe.Missing,
		Latency: float64(s.Latency.Microseconds()) / 1e3,
	}
}

// A probeResult is the JSON object that --json prints.
type probeResult struct {
	InTime bool   `json:"in_time"`
	Error  string `json:"error,omitempty"`
	probe.Report
	Failures []probeFailure `json:"failures"`
}

// A roundPrinter prints failures as they happen, and a line for each round.
type roundPrinter struct {
	w      io.Writer
	nodes  []probe.Node
	rounds bool // print a line for each round
	worst  []probe.Sample
}

// shortName is the longest name of a node that is printed in the line of a round. If a name is
// longer, numbers replace all names.
const shortName = 4

func (p *roundPrinter) numbered() bool {
	return slices.ContainsFunc(p.nodes, func(n probe.Node) bool { return len(n.Name) > shortName })
}

// legend prints the number of each node, if numbers replace the names.
func (p *roundPrinter) legend() {
	if !p.rounds || !p.numbered() {
		return
	}
	for i, n := range p.nodes {
		fmt.Fprintf(p.w, "%d = %s\n", i+1, n.Name)
	}
}

// add prints a sample if it is a failure, and adds it to the current round.
func (p *roundPrinter) add(s probe.Sample) {
	if s.Outcome != probe.Told {
		how := fmt.Sprint("late: ", short(s.Latency))
		if s.Outcome == probe.Missing {
			how = fmt.Sprint("not reported within ", s.Latency)
		}
		fmt.Fprintf(p.w, "%s  %s -> %s: %s %s\n", s.At.Format(time.TimeOnly), s.From, s.To, s.Kind, how)
	}
	i := slices.IndexFunc(p.worst, func(o probe.Sample) bool { return o.From == s.From && o.To == s.To })
	if i < 0 {
		p.worst = append(p.worst, s)
	} else if s.Latency > p.worst[i].Latency {
		p.worst[i] = s
	}
}

// fault prints the reason why a round failed.
func (p *roundPrinter) fault(err error) {
	fmt.Fprintf(p.w, "%s  failed: %v\n", time.Now().Format(time.TimeOnly), err)
}

// round prints the line of a finished round. It prints nothing for a round without samples, since
// fault has already printed the reason.
func (p *roundPrinter) round() {
	if p.rounds && len(p.worst) > 0 {
		var b strings.Builder
		b.WriteString(time.Now().Format(time.TimeOnly))
		for _, s := range p.worst {
			text := short(s.Latency).String()
			if s.Outcome == probe.Missing {
				text = "missing"
			}
			fmt.Fprintf(&b, "  %s %-8s", p.pair(s), text)
		}
		fmt.Fprintln(p.w, strings.TrimRight(b.String(), " "))
	}
	p.worst = p.worst[:0]
}

// pair returns the direction of a sample, such as "n1>n2".
func (p *roundPrinter) pair(s probe.Sample) string {
	if !p.numbered() {
		return s.From + ">" + s.To
	}
	number := func(name string) int {
		return 1 + slices.IndexFunc(p.nodes, func(n probe.Node) bool { return n.Name == name })
	}
	return fmt.Sprintf("%d>%d", number(s.From), number(s.To))
}

// showReport prints a table of the latencies, and the number of failed rounds with the reasons.
func showReport(out io.Writer, r probe.Report) error {
	var b strings.Builder
	if len(r.Figures) > 0 {
		const columns = "FROM\tTO\tCHANGE\tIN TIME\tLATE\tMISSING\tMIN\tP50\tP99\tMAX"
		_ = writeTable(&b, r.Figures, columns, func(f probe.Figures) []any { // a Builder returns no errors
			if f.Told+f.Late == 0 {
				return []any{f.From, f.To, f.Kind, f.Told, f.Late, f.Missing, "-", "-", "-", "-"}
			}
			return []any{f.From, f.To, f.Kind, f.Told, f.Late, f.Missing, short(f.Min), short(f.P50), short(f.P99), short(f.Max)}
		})
	}
	explainMissingFlags(&b, r.Figures)
	if len(r.Faults) > 0 {
		fmt.Fprintf(&b, "%d of %d rounds failed:\n", r.Failed, r.Rounds+r.Failed)
	}
	for _, f := range r.Faults {
		fmt.Fprintf(&b, "%5d times, %s to %s: %s\n", f.Count, f.First.Format(time.DateTime), f.Last.Format(time.DateTime), f.Error)
	}
	_, err := io.WriteString(out, b.String())
	return err
}

// explainMissingFlags sums up each pair of nodes between which only new mail was reported.
func explainMissingFlags(b *strings.Builder, figures []probe.Figures) {
	for _, flags := range figures {
		if flags.Kind != probe.Flag || flags.Told+flags.Late > 0 {
			continue
		}
		// A flag is only measured after its message was reported.
		i := slices.IndexFunc(figures, func(f probe.Figures) bool {
			return f.From == flags.From && f.To == flags.To && f.Kind == probe.Append
		})
		fmt.Fprintf(b, "%s -> %s: new mail was reported after %s (median).\n", flags.From, flags.To, short(figures[i].P50))
		b.WriteString("The server did not report the rest: no change of flags arrived, so expunges were not measured.\n")
		if flags.From == flags.To {
			b.WriteString("Dovecot behaves like this with mbox files, which are Debian's default.\n")
		}
	}
}

// short rounds a latency to its significant digits.
func short(d time.Duration) time.Duration {
	if d < 100*time.Millisecond {
		return d.Round(10 * time.Microsecond)
	}
	return d.Round(time.Millisecond)
}
