package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
)

// whoUser is "imapd who USER".
func (a *app) whoUser(name string, check bool) error {
	report, err := a.do(admin.ReportUser{User: name, Check: check})
	if err == nil && len(report.Connections) == 0 && report.Backend.Upstream == "" {
		err = a.checkUser(name)
	}
	if err != nil {
		return err
	}
	if a.json {
		err = printJSON(a.stdout, report)
	} else {
		_, err = a.stdout.Write(formatUserReport(report, time.Now()))
	}
	return cmp.Or(err, unansweredError(report.Unanswered))
}

// formatUserReport returns the output of "imapd who USER". The parts that it calls write to a
// buffer, which cannot fail.
func formatUserReport(r admin.UserReport, now time.Time) []byte {
	out := new(bytes.Buffer)
	writeBackend(out, r)

	fmt.Fprint(out, "\nClients\n")
	_ = writeClients(out, r.Connections, r.Unanswered, now)
	if r.Backend.Upstream != "" {
		fmt.Fprint(out, "\nConnections to the backend\n")
		if r.HasRelayedClients() {
			fmt.Fprintln(out, "one for each client (relay mode)")
		}
		if len(r.ServerConnections) > 0 || !r.HasRelayedClients() {
			writeServerConnections(out, r.ServerConnections, now)
		}
		fmt.Fprint(out, "\nWatched mailboxes\n")
		writeWatchedMailboxes(out, r.Mailboxes, now)
	}
	if len(r.SlowLogins) > 0 {
		fmt.Fprint(out, "\nSlow logins\n")
		writeSlowLogins(out, r.SlowLogins, now)
	}
	fmt.Fprint(out, "\nLast refusals\n")
	writeRefusals(out, r.Refusals, now)
	return out.Bytes()
}

func writeBackend(out io.Writer, r admin.UserReport) {
	b := r.Backend
	place := "the built-in store"
	if b.Upstream != "" {
		place = b.Upstream + ", address " + cmp.Or(b.Address, "unknown")
	}
	fmt.Fprintf(out, "User:     %s\nBackend:  %s\n", display.Printable(r.User), display.Printable(place))
	label := "Why:"
	for _, step := range b.Why {
		fmt.Fprintf(out, "%-9s %s\n", label, display.Printable(step))
		label = ""
	}
	for _, problem := range r.Problems {
		fmt.Fprintf(out, "PROBLEM:  %s\n", display.Printable(problem))
	}
}

func writeServerConnections(out io.Writer, list []admin.ServerConnections, now time.Time) {
	writeSection(out, list, "NODE\tCOMMANDS\tUNUSED\tWAITING\tWATCHING\tBACKEND'S LIMIT", func(c admin.ServerConnections) []string {
		limit := "not reached"
		if l := c.Limit; l != nil {
			limit = fmt.Sprintf("%s, %s: %s", l.Summary(), timeAgo(l.At, now), l.Text)
		}
		return []string{
			c.Node,
			fmt.Sprintf("%d of %d", c.Busy, c.MaxCommands),
			fmt.Sprint(c.Unused),
			fmt.Sprint(c.Waiting),
			fmt.Sprintf("%d of %d", c.Watching, c.MaxWatching),
			limit,
		}
	})
}

func writeWatchedMailboxes(out io.Writer, list []admin.WatchedMailbox, now time.Time) {
	writeSection(out, list, "MAILBOX\tCLIENTS\tNODE\tLAST CHANGE\tWATCHED BY", func(m admin.WatchedMailbox) []string {
		var reported string
		switch {
		case !m.Reported.IsZero():
			reported = timeAgo(m.Reported, now)
		case m.SeesChanges():
			reported = "none yet"
		}
		how := m.How()
		if m.Reason != "" {
			how += ": " + m.Reason
		}
		if wait := m.RetryAt.Sub(now).Round(time.Second); wait > 0 {
			how += fmt.Sprintf("; next attempt in %v", wait)
		}
		return []string{m.Mailbox, fmt.Sprint(m.Clients), m.Node, reported, how}
	})
}

func writeSlowLogins(out io.Writer, list []admin.SlowLogin, now time.Time) {
	writeSection(out, list, "WHEN\tTOOK\tNODE\tADDRESS\tPROTOCOL\tTHROTTLED", func(l admin.SlowLogin) []string {
		throttled := "no"
		if l.Throttled {
			throttled = "yes"
		}
		return []string{timeAgo(l.Ended, now), l.Took().String(), l.Node, l.Address, l.Protocol, throttled}
	})
}

func writeRefusals(out io.Writer, list []admin.Refusal, now time.Time) {
	writeSection(out, list, "LAST\tTIMES\tNODE\tADDRESS\tSESSION\tCOMMAND\tANSWER", func(r admin.Refusal) []string {
		answer := r.Answer()
		if r.Cause != "" {
			answer += " (" + r.Cause + ")"
		}
		return []string{timeAgo(r.Last, now), fmt.Sprint(r.Count), r.Node, r.Address, r.Session, r.What(), answer}
	})
}

// writeSection writes a table whose cells may come from clients and servers.
func writeSection[T any](out io.Writer, list []T, columns string, row func(T) []string) {
	if len(list) == 0 {
		fmt.Fprintln(out, "none")
		return
	}
	_ = writeTable(out, list, columns, func(item T) []any {
		return mapped(row(item), func(cell string) any { return cmp.Or(display.Printable(cell), "-") })
	})
}

func timeAgo(t, now time.Time) string { return idleTime(now.Sub(t)) + " ago" }
