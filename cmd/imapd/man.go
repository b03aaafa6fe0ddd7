package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

func (a *app) manCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "man DIR",
		Short: "Write the manual pages of all commands",
		Long: `Write the manual pages of all commands to a directory, with one file for each command.
Starling's Debian package already contains them.`,
		Example: `  imapd man /usr/local/share/man/man8`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			return writeManPages(cmd.Root(), args[0])
		},
	}
}

// writeManPages writes the pages of a command and of its subcommands.
func writeManPages(cmd *cobra.Command, folder string) error {
	file := filepath.Join(folder, manName(cmd)+".8")
	if err := os.WriteFile(file, manPage(cmd), 0o644); err != nil {
		return err
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			if err := writeManPages(sub, folder); err != nil {
				return err
			}
		}
	}
	return nil
}

// manName returns the name of a command's page, such as imapd-user-add.
func manName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// manPage returns the page of a command. It has the same text as the command's help.
func manPage(cmd *cobra.Command) []byte {
	var b bytes.Buffer
	section := func(title, text string) {
		text = strings.Trim(text, "\n")
		if text != "" {
			fmt.Fprintf(&b, ".SH %s\n.nf\n%s\n.fi\n", title, roff(text))
		}
	}
	// Without a date, the same source always gives the same page.
	fmt.Fprintf(&b, ".TH %q 8 \"\" \"Starling\" \"Starling\"\n", strings.ToUpper(manName(cmd)))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roff(manName(cmd)), roff(cmd.Short))
	section("SYNOPSIS", synopsis(cmd))
	section("DESCRIPTION", cmd.Long)
	section("OPTIONS", withPlainSwitches(cmd.LocalFlags()).FlagUsages()+cmd.InheritedFlags().FlagUsages())
	section("EXAMPLES", cmd.Example)
	var related []string
	if cmd.HasParent() {
		related = append(related, manName(cmd.Parent())+"(8)")
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			related = append(related, fmt.Sprintf("%s(8): %s", manName(sub), sub.Short))
		}
	}
	section("SEE ALSO", strings.Join(related, "\n"))
	return b.Bytes()
}

// synopsis returns the usage line of a command's help. Inherited flags count for its "[flags]".
func synopsis(cmd *cobra.Command) string {
	cmd.Flags().AddFlagSet(cmd.InheritedFlags())
	return cmd.UseLine()
}

// requestStart matches the characters that make a line of a manual page a request.
var requestStart = regexp.MustCompile(`(?m)^[.']`)

// roff escapes text for the format of manual pages.
func roff(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "`", "\\`", "^", `\(ha`, "~", `\(ti`).Replace(text)
	return requestStart.ReplaceAllString(text, `\&$0`)
}
