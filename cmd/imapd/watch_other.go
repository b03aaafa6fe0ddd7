//go:build !unix

package main

import (
	"context"
	"io"
	"os/exec"
)

// shellCommand returns a command of the shell, which is killed when ctx ends.
func shellCommand(ctx context.Context, script string) *exec.Cmd {
	return exec.CommandContext(ctx, "cmd", "/C", script)
}

// killLeftovers has an effect only on Unix, which has process groups.
func killLeftovers(*exec.Cmd) {}

// untilReaderLeaves returns ctx. On this system only a write shows that the reader has gone.
func untilReaderLeaves(ctx context.Context, _ io.Writer) (_ context.Context, stop func()) {
	return ctx, func() {}
}
