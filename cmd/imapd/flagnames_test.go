package main

import (
	"io"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// preferredFlags maps names that a flag must not have to the name that all commands use for it.
var preferredFlags = map[string]string{
	"ca":          "upstream-ca",
	"ca-file":     "upstream-ca",
	"server-name": "upstream-name",
	"tls-name":    "upstream-name",
	"plaintext":   "upstream-plaintext",
	"jobs":        "parallel",
	"folder":      "mailbox",
}

func TestEachOptionHasOneFlag(t *testing.T) {
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if present := preferredFlags[f.Name]; present != "" {
				t.Errorf("%s: got --%s, want --%s", cmd.CommandPath(), f.Name, present)
			}
			if f.Name == "user" && f.Shorthand != "u" {
				t.Errorf("%s: --user lacks -u", cmd.CommandPath())
			}
		})
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk((&app{stdout: io.Discard, stderr: io.Discard}).root())
}
