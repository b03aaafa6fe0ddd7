package main

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestEachOptionHasOneFlag(t *testing.T) {
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if present := renamedFlags[f.Name]; present != "" {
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

func TestReleasedFlagNamesStillWork(t *testing.T) {
	for line, present := range map[string]string{
		"probe --ca=7":               "upstream-ca",
		"probe --server-name=7":      "upstream-name",
		"watch --ca-file=7":          "upstream-ca",
		"oauth login --tls-name=7":   "upstream-name",
		"import --jobs=7":            "parallel",
		"user device add --folder=7": "mailbox",
	} {
		cmd, flags, err := (&app{stdout: io.Discard, stderr: io.Discard}).root().Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(flags)
		}
		if err != nil {
			t.Errorf("%s: %v", line, err)
			continue
		}
		if got := cmd.Flag(present).Value.String(); strings.Trim(got, "[]") != "7" {
			t.Errorf("%s: got %q for --%s, want 7", line, got, present)
		}
	}
}
