package unprivileged

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

const inner = "STARLING_HAS_AMBIENT_CAPABILITY"

// TestRun starts itself again with an ambient capability.
func TestRun(t *testing.T) {
	if os.Getenv(inner) != "" {
		var out strings.Builder
		cmd := exec.Command("grep", "CapAmb", "/proc/self/status")
		cmd.Stdout = &out
		if err := Run(cmd); err != nil || !strings.Contains(out.String(), "0000000000000000") {
			t.Errorf("got %q and %v, want no capabilities", out.String(), err)
		}
		return
	}
	if os.Geteuid() != 0 {
		t.Skip("only root can pass on a capability")
	}
	cmd := exec.Command(os.Args[0], "-test.run", "^TestRun$")
	cmd.Env = append(os.Environ(), inner+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{AmbientCaps: []uintptr{unix.CAP_DAC_OVERRIDE}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
