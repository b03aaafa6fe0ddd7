package main

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// TestUnitSignalsEachReload: only the server can report a faulty configuration in its status, so it must
// get the signal also if copy-certificates fails. systemctl must still report the failure.
func TestUnitSignalsEachReload(t *testing.T) {
	unit, err := os.ReadFile("../../packaging/debian/imapd.service")
	if err != nil {
		t.Fatal(err)
	}
	// Under nohup, a child would inherit that the signal is ignored.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)

	for _, exitCode := range []int{0, 1} {
		dir := t.TempDir()
		program := map[int]string{0: "/bin/true", 1: "/bin/false"}[exitCode]
		if err := os.Symlink(program, filepath.Join(dir, "imapd")); err != nil {
			t.Fatal(err)
		}
		server := exec.Command("cat")
		input, err := server.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := server.Start(); err != nil {
			t.Fatal(err)
		}

		var failure error
		for _, line := range regexp.MustCompile(`(?m)^ExecReload=\+?(.*)`).FindAllStringSubmatch(string(unit), -1) {
			step := exec.Command("/bin/sh", "-c", strings.ReplaceAll(line[1], "$$", "$"))
			step.Env = []string{"PATH=" + dir, fmt.Sprint("MAINPID=", server.Process.Pid)}
			failure = step.Run()
			if failure != nil {
				break // as systemd does
			}
		}
		input.Close()
		_ = server.Wait() // the state has the signal
		got := server.ProcessState.Sys().(syscall.WaitStatus).Signal()
		if got != syscall.SIGHUP || (failure != nil) != (exitCode != 0) {
			t.Errorf("copy-certificates exits with %d: the server got %v, and the reload's error is %v", exitCode, got, failure)
		}
	}
}
