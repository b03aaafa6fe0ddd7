package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/status"
)

// A nagiosState is the exit code of a Nagios plugin.
type nagiosState int

const (
	nagiosOK nagiosState = iota
	nagiosWarning
	nagiosCritical
	nagiosUnknown
)

func (s nagiosState) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[s] }

// nagiosLine returns a plugin's output without the performance data, which follows after a "|".
func nagiosLine(state nagiosState, text string) string {
	text = strings.Join(strings.Fields(text), " ")
	text = strings.ReplaceAll(text, "|", "/")
	return fmt.Sprintf("STARLING %v: %s", state, display.Printable(text))
}

// writeNagios prints the line for a summary. If there are problems, it returns an exitError.
func writeNagios(out io.Writer, s status.Summary) error {
	state, text := nagiosVerdict(s)
	_, err := fmt.Fprintf(out, "%s | clients=%d nodes=%d problems=%d\n", nagiosLine(state, text), s.Clients(), len(s.Nodes), len(s.Problems))
	if state != nagiosOK {
		return &exitError{code: int(state)}
	}
	return err
}

func nagiosVerdict(s status.Summary) (nagiosState, string) {
	if len(s.Problems) == 0 {
		return nagiosOK, display.Count(s.Clients(), "IMAP client") + " on " + display.Count(len(s.Nodes), "node")
	}
	worst := s.Problems[0] // they are sorted by severity
	text := worst.Text
	if more := len(s.Problems) - 1; more > 0 {
		text += " (and " + display.Count(more, "more problem") + ")"
	}
	if worst.Severity == status.Critical {
		return nagiosCritical, text
	}
	return nagiosWarning, text
}

// nagiosFailure returns the state for any error of the command. It prints the line, unless writeNagios
// has done so: Nagios ignores standard error.
func nagiosFailure(out io.Writer, err error) nagiosState {
	if e, ok := errors.AsType[*exitError](err); ok && e.err == nil {
		return nagiosState(e.code)
	}
	state := nagiosUnknown
	if _, down := errors.AsType[serverDownError](err); down {
		state = nagiosCritical
	}
	joinLines := strings.NewReplacer(".\n", ". ", ":\n", ": ", "\n", "; ")
	fmt.Fprintln(out, nagiosLine(state, joinLines.Replace(err.Error())))
	return state
}
