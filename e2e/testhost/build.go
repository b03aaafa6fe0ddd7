package testhost

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
)

// Imapd is the package of the program imapd.
const Imapd = "github.com/starling-mail/starling/cmd/imapd"

// A Program is a Go program that a test builds.
type Program struct {
	Package string
	Source  string   // a directory of its module; empty: the current one
	Flags   []string // for the go command
}

// Build writes the program to path, which must be absolute. It uses "go run", which unlike "go build"
// keeps the linked program in Go's cache.
func (p Program) Build(ctx context.Context, path string) error {
	args := slices.Concat([]string{"run", "-exec", "cp"}, p.Flags, []string{p.Package, path})
	build := exec.CommandContext(ctx, "go", args...)
	build.Dir = p.Source
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", p.Package, err, out)
	}
	return nil
}

// BuildImapd writes the tested imapd to path, which must be absolute. If STARLING_IMAPD names a program,
// it copies this one, so that several packages of tests need only one build.
func BuildImapd(ctx context.Context, path string) error {
	built := os.Getenv("STARLING_IMAPD")
	if built == "" {
		return Program{Package: Imapd}.Build(ctx, path)
	}
	if out, err := exec.CommandContext(ctx, "cp", built, path).CombinedOutput(); err != nil {
		return fmt.Errorf("copy STARLING_IMAPD: %w\n%s", err, out)
	}
	return nil
}
