package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/internal/base/textfile"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/filters"
	"github.com/starling-mail/starling/internal/filters/scriptdir"
	"github.com/starling-mail/starling/internal/format/message"
)

func (a *app) sieveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sieve",
		Short: "Show, change, test and import the users' filters",
		Long: `Show, change, test and import the Sieve scripts of the users of the built-in store. A user can
have several scripts, and the active one filters the mail. See docs/guides/sieve.md.`,
	}
	return group(cmd, a.sieveList(), a.sieveGet(), a.sievePut(), a.sieveActivate(), a.sieveStop(), a.sieveDelete(),
		a.sieveTest(), a.sieveImport(), a.sieveExport())
}

// configWithStore returns the configuration, unless it has no store that could hold scripts.
func (a *app) configWithStore() (*config.Config, error) {
	c, err := a.config()
	if err == nil && c.Store.Kind == config.StoreNone {
		return nil, errors.New("this node keeps no scripts")
	}
	return c, err
}

func (a *app) sieveList() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "list [USER]",
		Short: "List the scripts of one user or of all, and where they forward mail",
		Long: `List the scripts of one user or of all. Beside the active script are the addresses that get
redirects or notifications from it, or from a script that it includes, and whether it has a
vacation reply. "any address" means that a variable decides. The settings of "imapd user vacation"
and "imapd user forward" have rows of their own.

A script is "failing" if it has failed at a delivery in the last 7 days, and is unchanged since.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			var o admin.ListScripts
			if len(args) > 0 {
				o.User = args[0]
			}
			users, err := a.all(o)
			if err != nil {
				return err
			}
			if a.json {
				return printJSON(a.stdout, append([]admin.UserScripts{}, users...))
			}
			a.warnOfFailures(users)
			return writeScripts(a.stdout, users)
		},
	})
}

func (a *app) warnOfFailures(users []admin.UserScripts) {
	for _, u := range users {
		if u.Failure != nil {
			at := u.Failure.At.Local().Format(time.DateTime)
			a.warn(display.Printable(fmt.Sprintf("the filter of %s has failed at %s: %s", u.User, at, u.Failure.Text)))
		}
	}
}

func writeScripts(w io.Writer, users []admin.UserScripts) error {
	var rows [][]any
	for _, u := range users {
		for _, script := range u.Scripts {
			state, forwardings := "inactive", ""
			if script.Active {
				state = "active"
				forwardings = u.ScriptForwardings().String()
			}
			if script.Active && u.Failure != nil {
				state = "failing"
			}
			rows = append(rows, []any{u.User, script.Name, script.Size, state, forwardings})
		}
		vacation, forwarding := u.Settings.Vacation, u.Settings.Forwarding
		if vacation.Text != "" {
			rows = append(rows, []any{u.User, "(user vacation)", "-", vacation.State(), vacation.String()})
		}
		if len(forwarding.To) > 0 {
			rows = append(rows, []any{u.User, "(user forward)", "-", "active", forwarding.String()})
		}
	}
	return writeTable(w, rows, "USER\tSCRIPT\tBYTES\tSTATE\tFORWARDINGS", func(row []any) []any { return row })
}

func (a *app) sieveGet() *cobra.Command {
	return &cobra.Command{
		Use:     "get USER NAME",
		Short:   "Print a script",
		Example: "  imapd sieve get alice@example.org roundcube > rules.sieve",
		Args:    cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			scripts, err := a.do(admin.GetScripts{User: args[0]})
			if err != nil {
				return err
			}
			text, exists := scripts.Texts[args[1]]
			if !exists {
				return fmt.Errorf(`there is no script %q: see "imapd sieve list %s"`, args[1], display.ShellWord(args[0]))
			}
			_, err = a.stdout.Write(text)
			return err
		},
	}
}

func (a *app) sievePut() *cobra.Command {
	return &cobra.Command{
		Use:   "put USER NAME FILE",
		Short: "Check and store a script",
		Long: `Check a script and store it, in place of one with the same name. FILE may be - for standard
input. A new script filters no mail until you activate it.`,
		Example: "  imapd sieve put alice@example.org rules rules.sieve",
		Args:    cobra.ExactArgs(3),
		RunE: func(_ *cobra.Command, args []string) error {
			file, err := a.open(args[2])
			if err != nil {
				return err
			}
			defer file.Close()
			text, err := scriptdir.ReadScript(file)
			if err != nil {
				return err
			}
			// An empty file is more often a failed download than a wish, and would replace the user's rules.
			if strings.TrimSpace(text) == "" {
				return errors.New(`the script is empty; one that does nothing is "keep;"`)
			}
			if err := filters.CheckName(args[1]); err != nil { // JSON would repair it
				return err
			}
			return a.change(admin.PutScript{User: args[0], Name: args[1], Text: []byte(text)})
		},
	}
}

func (a *app) sieveActivate() *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use:   "activate USER [NAME]",
		Short: "Choose the script that filters a user's mail",
		Long: `Choose the script that filters a user's mail. With --none, no script of the user does. The
site's rules, "imapd user vacation" and "imapd user forward" still apply.`,
		Example: `  imapd sieve activate alice@example.org rules
  imapd sieve activate alice@example.org --none`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(_ *cobra.Command, args []string) error {
			hasName := len(args) == 2
			if hasName == none {
				return usageErrorf("give either the name of a script or --none")
			}
			o := admin.ActivateScript{User: args[0]}
			if hasName {
				o.Name = args[1]
			}
			err := a.change(o)
			if err == nil && none {
				a.warnOfForwardings(args[0]) // those of the settings
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&none, "none", false, "filter with none of the user's scripts")
	return cmd
}

func (a *app) sieveDelete() *cobra.Command {
	return &cobra.Command{
		Use:   "delete USER NAME",
		Short: "Delete a script that is not active",
		Args:  cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			return a.change(admin.DeleteScript{User: args[0], Name: args[1]})
		},
	}
}

func (a *app) sieveTest() *cobra.Command {
	var from string
	cmd := &cobra.Command{
		Use:   "test USER FILE",
		Short: "Show what the filters would do with a message",
		Long: `Show what the site's rules and the user's script and settings would do with the message in FILE,
which may be - for standard input. Each action names its script and line. Nothing is stored, sent or
recorded. USER may be any address of the user, also with a detail.

The exit code is 3 if a script has a fault. A delivery would then keep the message.`,
		Example: "  imapd sieve test alice+lists@example.org message.eml --from list@example.com",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			var sender *string
			if cmd.Flags().Changed("from") {
				sender = &from
			}
			report, err := a.simulate(args[0], sender, args[1])
			if err != nil {
				return err
			}
			return a.showActions(report)
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "sender's `address` in the envelope, instead of that in Return-Path; without one, no vacation reply is due")
	annotateFlags(cmd, emptyValue, "from")
	return a.withJSON("a JSON object", cmd)
}

// simulate takes the sender from the message if from is nil.
func (a *app) simulate(to string, from *string, path string) (filters.Report, error) {
	file, err := a.open(path)
	if err != nil {
		return filters.Report{}, err
	}
	defer file.Close()
	sample, err := readSample(file)
	if err != nil {
		return filters.Report{}, err
	}
	c, err := a.control()
	if err != nil {
		return filters.Report{}, err
	}
	text := bufio.NewReaderSize(sample, returnPathWithin)
	if from == nil {
		start, _ := text.Peek(returnPathWithin) // the message may be shorter
		from = new(returnPath(start))
	}
	return c.Simulate(c.ctx, to, *from, text)
}

// returnPathWithin is the part of a message that is searched for Return-Path, in bytes. Deliveries put it first.
const returnPathWithin = 64 << 10

// returnPath returns the address in the first Return-Path of a message's header, or "".
func returnPath(start []byte) string {
	values := message.FieldValues(start, "Return-Path")
	if len(values) == 0 {
		return ""
	}
	return strings.Trim(values[0], "<> \t")
}

// readSample is readMessage for a file that somebody may have written in an editor.
func readSample(file io.Reader) (io.Reader, error) {
	text, err := io.ReadAll(io.LimitReader(file, maxBuffered))
	if err != nil {
		return nil, err
	}
	if len(text) == 0 {
		return nil, errors.New("the message is empty")
	}
	return readMessage(io.MultiReader(strings.NewReader(textfile.Repair(text)), file))
}

func (a *app) showActions(report filters.Report) (err error) {
	if a.json {
		err = printJSON(a.stdout, report)
	} else {
		lines := mapped(report.Actions, func(action filters.Action) string { return display.Printable(action.String()) + "\n" })
		err = a.printf("%s", strings.Join(lines, ""))
	}
	if err != nil || len(report.Faults) == 0 {
		return err
	}
	return &exitError{exitFaults, errors.New(strings.Join(mapped(report.Faults, display.Printable), "\n"))}
}

// warnOfForwardings names the addresses that go on getting a user's mail after a change of the user's access.
func (a *app) warnOfForwardings(user string) {
	forwardings, err := a.do(admin.GetForwardings{User: user})
	if err != nil { // the change itself has succeeded
		a.warn(fmt.Sprintf("cannot check whether a filter forwards the mail of %s: %v", user, err))
		return
	}
	a.warnOfAll(admin.ForwardingNote(a.normalized(user), forwardings))
}
