package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/textfile"
)

// withJSON adds the flag --json to a command. output describes it in the help, as in "a JSON array".
func (a *app) withJSON(output string, cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(&a.json, "json", false, "print "+output)
	return cmd
}

func printJSON(w io.Writer, v any) error {
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	return out.Encode(v)
}

// printf prints to standard output.
func (a *app) printf(format string, args ...any) error {
	_, err := fmt.Fprintf(a.stdout, format, args...)
	return err
}

// warn prints a warning to standard error.
func (a *app) warn(text string) {
	fmt.Fprintln(a.stderr, "warning:", text)
}

// showOne carries out an operation and prints its answer: as JSON with --json, otherwise by write.
func (a *app) showOne[T any](o admin.Operation[T], write func(io.Writer, T) error) error {
	answer, err := a.do(o)
	if err != nil {
		return err
	}
	if a.json {
		return printJSON(a.stdout, answer)
	}
	return write(a.stdout, answer)
}

// show prints a list: as JSON with --json, otherwise as a table.
func (a *app) show[T any](list []T, columns string, row func(T) []any) error {
	if a.json {
		return printJSON(a.stdout, append([]T{}, list...))
	}
	return writeTable(a.stdout, list, columns, row)
}

// showAll carries out an operation and shows the list that it returns.
func (a *app) showAll[T any](o admin.Operation[[]T], columns string, row func(T) []any) error {
	list, err := a.do(o)
	if err != nil {
		return err
	}
	return a.show(list, columns, row)
}

// writeTable writes a table. Tabs separate the names of the columns.
func writeTable[T any](out io.Writer, list []T, columns string, row func(T) []any) error {
	buffered := bufio.NewWriter(out) // a tabwriter writes each cell by itself
	w := tabwriter.NewWriter(buffered, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, columns)
	format := strings.Repeat("%v\t", strings.Count(columns, "\t")) + "%v\n"
	for _, item := range list {
		cells := row(item)
		for i, cell := range cells {
			cells[i] = display.Printable(fmt.Sprint(cell)) // users choose the names of mailboxes and devices
		}
		fmt.Fprintf(w, format, cells...)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	return buffered.Flush()
}

// minuteOf returns a time for a table, or "" for the zero time.
func minuteOf(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.Local().Format("2006-01-02 15:04")
}

// addressOf returns an address for a table.
func addressOf(a netip.Addr) string {
	if !a.IsValid() {
		return "-"
	}
	return a.String()
}

// shorten returns at most n characters of a text from a stranger, without control characters.
func shorten(s string, n int) string {
	if runes := []rune(s); len(runes) > n {
		s = string(runes[:n-1]) + "…"
	}
	return display.Printable(s)
}

// hasTerminal reports whether standard input is a terminal, so that the administrator can answer
// questions.
func (a *app) hasTerminal() bool { return isTerminal(a.stdin) }

// guarded returns an output through which no text can control a terminal. Files and pipes stay as they are.
func guarded(output io.Writer) io.Writer {
	if isTerminal(output) {
		return &display.Terminal{Raw: output}
	}
	return output
}

// unguarded is the reverse of guarded, for colors, progress bars and other programs. They must clean their own text.
func unguarded(output io.Writer) io.Writer {
	if terminal, ok := output.(*display.Terminal); ok {
		return terminal.Raw
	}
	return output
}

func isTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// open opens a file to read. "-" is standard input.
func (a *app) open(path string) (io.ReadCloser, error) {
	if path == "-" {
		return io.NopCloser(a.stdin), nil
	}
	return os.Open(path)
}

// confirm asks a question on the terminal. It returns an error unless the answer is "yes".
func (a *app) confirm(question string) error {
	answer, err := a.ask(question + " Type yes:")
	if !strings.EqualFold(answer, "yes") {
		return errors.Join(errors.New(`the answer was not "yes", so nothing was changed`), err)
	}
	return nil
}

// ask asks a question on the terminal, and returns the line that the administrator types.
func (a *app) ask(question string) (string, error) {
	if err := a.endControl(); err != nil { // others can use the store meanwhile, and Ctrl-C ends the program
		return "", err
	}
	fmt.Fprint(a.stderr, question, " ")
	line, err := bufio.NewReader(io.LimitReader(a.stdin, maxPasswordLine)).ReadString('\n')
	return strings.TrimSpace(line), notEOF(err)
}

// askPassword asks for a password on the terminal. If there is none, the error recommends
// otherFlags.
func (a *app) askPassword(prompt, otherFlags string) (string, error) {
	if !a.hasTerminal() {
		return "", usageErrorf("no terminal to ask for a password: use %s", otherFlags)
	}
	fmt.Fprint(a.stderr, prompt)
	defer fmt.Fprintln(a.stderr)
	b, err := term.ReadPassword(int(a.stdin.(*os.File).Fd()))
	return string(b), err
}

// firstLine reads a secret from the first line of a file. Its errors begin with flagName.
func firstLine(flagName, file string) (string, error) {
	text, err := textfile.Read(file)
	if err != nil {
		return "", fmt.Errorf("%s: %w", flagName, err)
	}
	line, _, _ := strings.Cut(text, "\n")
	return line, nil
}
