// Package unprivileged runs other programs without the capabilities that imapd keeps when root starts it.
package unprivileged

import "os/exec"

// Run is cmd.Run, but the program inherits no ambient capabilities.
func Run(cmd *exec.Cmd) error { return run(cmd) }
