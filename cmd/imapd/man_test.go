package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// TestManPages: each command has a page with its whole help.
func TestManPages(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "man8")
	var errs strings.Builder
	if code := run([]string{"man", folder}, nil, &errs, &errs); code != 0 {
		t.Fatalf("exit code %d: %s", code, errs.String())
	}
	pages := 0
	var check func(*cobra.Command)
	check = func(cmd *cobra.Command) {
		pages++
		text, err := os.ReadFile(filepath.Join(folder, manName(cmd)+".8"))
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range []string{cmd.Short, cmd.Long, cmd.Example, "[flags]"} {
			if !strings.Contains(string(text), roff(strings.Trim(part, "\n"))) {
				t.Errorf("the page of %q lacks\n%s", cmd.CommandPath(), part)
			}
		}
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				check(sub)
			}
		}
	}
	check((&app{}).root())
	if files, err := os.ReadDir(folder); err != nil || len(files) < pages || pages < 50 {
		t.Errorf("%d files for %d commands, and error %v", len(files), pages, err)
	}
}

func TestRoff(t *testing.T) {
	for text, want := range map[string]string{
		".hidden":     `\&.hidden`,
		"a\n'quoted'": "a\n\\&'quoted'",
		`C:\mail -c`:  `C:\email \-c`,
	} {
		if got := roff(text); got != want {
			t.Errorf("roff(%q) = %q, want %q", text, got, want)
		}
	}
}
