package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A sourceLine is a line in a file of a package.
type sourceLine struct {
	file   string
	number int
}

// keepChanged removes the mutants on lines that have not changed since a commit. Files that git does
// not track count as unchanged.
func keepChanged(ctx context.Context, packages []*goPackage, commit string) error {
	for _, pkg := range packages {
		diff := exec.CommandContext(ctx, "git", "diff", "--no-ext-diff", "--no-color", "--no-prefix", "--relative",
			"--unified=0", "--inter-hunk-context=0", commit, "--", ".")
		diff.Dir = pkg.Dir
		diff.Stderr = os.Stderr
		out, err := diff.Output()
		if err != nil {
			return fmt.Errorf("git diff %s: %w", commit, err)
		}
		changed := changedLines(string(out))
		pkg.mutants = slices.DeleteFunc(pkg.mutants, func(m mutant) bool { return !changed[sourceLine{m.file, m.line}] })
	}
	return nil
}

// hunkHeader matches the first line and the number of lines of a hunk's new text.
var hunkHeader = regexp.MustCompile(`^@@ \S+ \+(\d+)(?:,(\d+))? @@`)

// changedLines returns the new and changed lines in a diff without context.
func changedLines(diff string) map[sourceLine]bool {
	changed := make(map[sourceLine]bool)
	var file string
	for line := range strings.Lines(diff) {
		if name, ok := strings.CutPrefix(line, "+++ "); ok {
			file = strings.TrimSpace(name)
		}
		hunk := hunkHeader.FindStringSubmatch(line)
		if hunk == nil {
			continue
		}
		first, _ := strconv.Atoi(hunk[1])
		count, err := strconv.Atoi(hunk[2])
		if err != nil { // git leaves out a 1
			count = 1
		}
		for i := range count {
			changed[sourceLine{file, first + i}] = true
		}
	}
	return changed
}
