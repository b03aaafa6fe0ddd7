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

// TestUnitReloadsAfterFailures: only the server can report a faulty configuration in its status, so it must
// reload also if a command fails. systemctl must still report the failure.
func TestUnitReloadsAfterFailures(t *testing.T) {
	unit, err := os.ReadFile("../../packaging/debian/imapd.service")
	if err != nil {
		t.Fatal(err)
	}
	// Under nohup, a child would inherit that the signal is ignored.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)

	for _, failing := range []string{"none", "copy-certificates", "reload"} {
		dir := t.TempDir()
		calls := filepath.Join(dir, "calls")
		script := fmt.Sprintf("#!/bin/sh\necho $1 >>%s\n[ $1 != %s ]\n", calls, failing)
		if err := os.WriteFile(filepath.Join(dir, "imapd"), []byte(script), 0o700); err != nil {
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
		if (got == syscall.SIGHUP) != (failing == "reload") || (failure == nil) != (failing == "none") {
			t.Errorf("%s fails: the server got %v, and the reload's error is %v", failing, got, failure)
		}
		called, _ := os.ReadFile(calls)
		if string(called) != "copy-certificates\nreload\n" {
			t.Errorf("%s fails: the unit has run %q", failing, called)
		}
	}
}
