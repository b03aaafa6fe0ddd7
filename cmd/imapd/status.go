package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/status"
	"github.com/starling-mail/starling/internal/telemetry/latency"
)

// statusTimeout covers the probes of the backends, and the wait for other nodes.
const statusTimeout = 20 * time.Second

// shownUsers is the number of names that are printed for one problem.
const shownUsers = 5

func (a *app) statusCommand() *cobra.Command {
	var allNotes bool
	cmd := a.withJSON("a JSON object", &cobra.Command{
		Use:   "status",
		Short: "List the current problems of all nodes, with their remedies",
		Long: `List the current problems of all nodes: failing or slow connections, logins, commands and deliveries,
and problems with backends, the cluster, the store, certificates, watches, webhooks and devices. Each
problem comes with its cause, the affected users and a remedy. The console's overview and the
packaged alerts show the same problems. Packages install the manual in /usr/share/doc/starling.

Notes do not change the exit code. Notes about individual clients, such as mistyped passwords, are
summarized in one line, unless you add --notes.

Exit codes: 0 no problem; 3 at least one problem; 1 the server is not running or does not answer.

With --nagios, the command is a plugin for Nagios and Icinga. It prints one line, and exits with
0 (OK), 1 (WARNING), 2 (CRITICAL, also if the server is down) or 3 (UNKNOWN: the check could not run,
for example because of a fault in the configuration). A hung server takes 20 seconds to report, so
allow the check at least 30.`,
		Example: `  imapd status
  imapd status --nagios
  imapd status --json | jq -r '.problems[].text'`,
		Args: noArguments,
		RunE: func(*cobra.Command, []string) error {
			if a.nagios && (a.json || allNotes) {
				return usageErrorf("--nagios cannot be combined with --json or --notes")
			}
			summary, err := a.askStatus()
			if err != nil {
				return err
			}
			if a.nagios {
				return writeNagios(a.stdout, summary)
			}
			if a.json {
				err = printJSON(a.stdout, summary)
			} else {
				err = writeStatus(a.stdout, summary, allNotes, time.Now())
			}
			if err == nil && !summary.Healthy {
				return &exitError{code: exitFaults}
			}
			return err
		},
	})
	cmd.Flags().BoolVar(&allNotes, "notes", false, "list the notes about individual clients")
	cmd.Flags().BoolVar(&a.nagios, "nagios", false, "print one line, and use the exit codes of Nagios and Icinga")
	return cmd
}

// noServerDocs is the section for a server that does not answer.
const noServerDocs = "docs/troubleshooting.md#no-server-is-running"

// A serverDownError means that the server is not running or does not answer.
type serverDownError struct{ error }

func (e serverDownError) Unwrap() error { return e.error }

func (a *app) askStatus() (status.Summary, error) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	server, err := a.dialServer(ctx)
	if err != nil {
		return status.Summary{}, err
	}
	defer server.Close()
	summary, err := server.Do(ctx, admin.GetStatus{})
	if errors.Is(err, context.DeadlineExceeded) {
		return summary, serverDownError{noAnswerError(statusTimeout)}
	}
	return summary, err
}

func noAnswerError(waited time.Duration) error {
	const text = "the server has not answered within %v: it is hung or overloaded, or at its limit of open files. See %s"
	return fmt.Errorf(text, waited, noServerDocs)
}

// dialServer connects to the running server. Unlike app.control, it never opens the store.
func (a *app) dialServer(ctx context.Context) (*admin.Service, error) {
	c, err := a.config()
	if err != nil {
		return a.dialDespite(ctx, err)
	}
	client, err := admin.Dial(ctx, c.Server.ControlSocket)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		err = fmt.Errorf("no server is running with the configuration %s, or it is still starting: nothing listens on %s.\n"+
			"Check its log (journalctl -u imapd), and see %s", a.configFile, c.Server.ControlSocket, noServerDocs)
		return nil, serverDownError{err}
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%w\nRun imapd as root, or as the server's user", err)
	case err != nil: // such as the full backlog of a hung server
		return nil, serverDownError{err}
	}
	return client.Service, nil
}

func writeStatus(out io.Writer, s status.Summary, allNotes bool, now time.Time) error {
	notes := s.NodeNotes()
	if allNotes {
		notes = s.Notes
	}
	var text strings.Builder
	switch {
	case s.Healthy && len(notes) == 0:
		text.WriteString("OK: no problems.\n")
	case s.Healthy:
		fmt.Fprintf(&text, "OK: no problems, but %s.\n", display.Count(len(notes), "note"))
	default:
		fmt.Fprintf(&text, "NOT OK: %s.\n", display.Count(len(s.Problems), "problem"))
	}
	for _, p := range s.Problems {
		writeProblem(&text, p, now)
	}
	writeNotes(&text, notes)
	fmt.Fprintf(&text, "\n%s on %s.\n", display.Count(s.Clients(), "IMAP client"), display.Count(len(s.Nodes), "node"))
	writeRates(&text, s.Rates)
	writeTraffic(&text, s.Recent)
	if len(s.Backends) > 0 {
		text.WriteString("\n")
		_ = writeTable(&text, s.Backends, "BACKEND\tSTATE\tIMAP USERS\tRESPONSE", backendRow) // a Builder does not fail
	}
	if digest := s.ClientDigest(); digest != "" && !allNotes {
		fmt.Fprintf(&text, "\n%s. To list them, run \"imapd status --notes\".\n", digest)
	}
	_, err := io.WriteString(out, text.String())
	return err
}

func writeProblem(out *strings.Builder, p status.Problem, now time.Time) {
	fmt.Fprintf(out, "\n%s: %s\n", strings.ToUpper(display.Printable(string(p.Severity))), display.Printable(p.Text))
	writeField(out, "Cause", p.Cause)
	writeField(out, "Stage", strings.Join(p.Stages, ", "))
	writeField(out, "Impact", p.Impact)
	writeField(out, "Users", affectedUsers(p))
	writeField(out, "Seen", seenBy(p, now))
	writeField(out, "Remedy", p.Remedy)
	writeField(out, "Docs", p.Docs)
}

// writeNotes prints the notes briefly, and the same remedy once.
func writeNotes(out *strings.Builder, notes []status.Problem) {
	for i, p := range notes {
		if i == 0 || notes[i-1].Kind != p.Kind {
			out.WriteString("\n")
		}
		fmt.Fprintf(out, "NOTE: %s\n", display.Printable(p.Text))
		writeField(out, "Cause", p.Cause)
		if i == len(notes)-1 || notes[i+1].Remedy != p.Remedy {
			writeField(out, "Remedy", p.Remedy)
			writeField(out, "Docs", p.Docs)
		}
	}
}

func writeField(out *strings.Builder, name, value string) {
	if value != "" {
		fmt.Fprintf(out, "  %-8s%s\n", name+":", display.Printable(value))
	}
}

func affectedUsers(p status.Problem) string {
	names := p.Users[:min(len(p.Users), shownUsers)]
	list := strings.Join(names, ", ")
	if more := p.UserCount - len(names); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}

func seenBy(p status.Problem, now time.Time) string {
	if len(p.Nodes) == 0 {
		return ""
	}
	text := "by " + strings.Join(p.Nodes, ", ")
	if !p.Since.IsZero() && now.Sub(p.Since) >= time.Second {
		text += " for " + status.Span(now.Sub(p.Since))
	}
	return text
}

func writeRates(out *strings.Builder, r status.Rates) {
	if r != (status.Rates{}) {
		fmt.Fprintf(out, "Per second: %.1f deliveries, %.1f events, %.1f notifications.\n", r.Deliveries, r.Events, r.Notifications)
	}
}

func writeTraffic(out *strings.Builder, t status.Traffic) {
	fmt.Fprintf(out, "Last %d minutes: %s, %s.\n", status.RecentMinutes, display.Count(t.Commands, "command"), display.Count(t.Failures, "server error"))
	var parts []string
	add := func(name string, bound status.Seconds) {
		if bound > 0 {
			parts = append(parts, name+" "+latency.FormatBound(bound.Duration()))
		}
	}
	add("backend response", t.BackendP99)
	add("between nodes", t.ClusterP99)
	add("client notification", t.NotificationP99)
	if len(parts) > 0 {
		fmt.Fprintf(out, "p99 latency: %s.\n", strings.Join(parts, "; "))
	}
}

func backendRow(b status.Backend) []any {
	response := "-"
	if b.Response > 0 {
		response = latency.Format(b.Response.Duration())
	}
	return []any{display.Printable(b.Name), display.Printable(b.Label()), b.Users, response}
}
