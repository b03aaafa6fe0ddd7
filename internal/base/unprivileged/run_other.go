//go:build !linux

package unprivileged

import "os/exec"

func run(cmd *exec.Cmd) error { return cmd.Run() }
