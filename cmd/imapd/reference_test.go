package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/testsupport/docstest"
)

// TestReferenceCommands checks that the reference has the help of each command.
func TestReferenceCommands(t *testing.T) {
	t.Setenv(configVariable, "")
	root := (&app{stdout: io.Discard, stderr: io.Discard}).root()
	var index, commands strings.Builder
	for _, group := range root.Groups() {
		fmt.Fprintf(&index, "**%s**\n\n", group.Title)
		index.WriteString(docstest.Header("command", "purpose"))
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID && cmd.IsAvailableCommand() {
				link := fmt.Sprintf("[`%s`](#%s)", cmd.Name(), manName(cmd))
				index.WriteString(docstest.Row(link, cmd.Short))
				describeCommand(&commands, cmd)
			}
		}
		index.WriteString("\n")
	}
	intro := fmt.Sprintf("%s\n\nAll commands accept:\n\n```\n%s```\n\n", root.Long, root.PersistentFlags().FlagUsages())
	docstest.Check(t, "../../docs/reference/commands.md", "Commands", intro+index.String()+commands.String())
}

// describeCommand writes the sections of a command and of its subcommands.
func describeCommand(page *strings.Builder, cmd *cobra.Command) {
	level := "##"
	if cmd.Parent().HasParent() {
		level = "###"
	}
	fmt.Fprintf(page, "%s %s\n\n%s.\n\n", level, cmd.CommandPath(), cmd.Short)
	var parts []string
	if !cmd.HasSubCommands() {
		parts = append(parts, synopsis(cmd))
	}
	if cmd.Long != "" {
		parts = append(parts, cmd.Long)
	}
	if cmd.HasAvailableLocalFlags() {
		parts = append(parts, "Flags:\n"+strings.TrimRight(withPlainSwitches(cmd.LocalFlags()).FlagUsages(), "\n"))
	}
	if cmd.HasExample() {
		parts = append(parts, "Examples:\n"+cmd.Example)
	}
	if len(parts) > 0 {
		fmt.Fprintf(page, "```\n%s\n```\n\n", strings.Join(parts, "\n\n"))
	}
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			describeCommand(page, sub)
		}
	}
}

// TestCommandsAreGrouped: a command without a group would be missing from the reference.
func TestCommandsAreGrouped(t *testing.T) {
	for _, cmd := range (&app{stdout: io.Discard, stderr: io.Discard}).root().Commands() {
		if cmd.GroupID == "" {
			t.Errorf("%s is in no group", cmd.CommandPath())
		}
	}
}
