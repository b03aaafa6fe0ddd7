package main

import (
	"errors"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"
)

// A scriptRunner runs imapd for a script, and returns its exit code.
type scriptRunner func(ts *testscript.TestScript, input string, args []string) int

// checkSuccess is the scripts' command "run". With "!", imapd must fail.
//
//	run imapd deliver alice < mail.eml
func (r scriptRunner) checkSuccess(ts *testscript.TestScript, wantFailure bool, words []string) {
	code := r.runLine(ts, words)
	if failed := code != 0; failed != wantFailure {
		ts.Fatalf("unexpected exit code %d", code)
	}
}

// checkCode is the scripts' command "code", which expects one exit code.
//
//	code 3 imapd check-config
func (r scriptRunner) checkCode(ts *testscript.TestScript, neg bool, words []string) {
	if neg || len(words) == 0 {
		ts.Fatalf("usage: code NUMBER imapd [ARGUMENT...] [< FILE]")
	}
	want, err := strconv.Atoi(words[0])
	ts.Check(err)
	if got := r.runLine(ts, words[1:]); got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

// runLine runs a command line, which may end in "< FILE". testscript's "stdin" serves only "exec".
func (r scriptRunner) runLine(ts *testscript.TestScript, words []string) int {
	if len(words) == 0 || words[0] != "imapd" {
		ts.Fatalf("use exec for other programs than imapd")
	}
	args := words[1:]
	if n := len(args); n >= 2 && args[n-2] == "<" {
		return r(ts, ts.ReadFile(args[n-1]), args[:n-2])
	}
	return r(ts, "", args)
}

// scriptVariables are the environment variables that scripts can set for imapd.
var scriptVariables = []string{configVariable, probePassword}

// execImapd is the scriptRunner that starts a process.
func execImapd(ts *testscript.TestScript, input string, args []string) int {
	cmd := exec.Command("imapd", args...)
	cmd.Dir = ts.MkAbs(".")
	cmd.Env = []string{"PATH=" + ts.Getenv("PATH"), "TMPDIR=" + ts.Getenv("TMPDIR"), "GOGC=" + ts.Getenv("GOGC")}
	for _, name := range scriptVariables {
		if value := ts.Getenv(name); value != "" {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	cmd.Stdin = strings.NewReader(input)
	cmd.Stdout = ts.Stdout()
	cmd.Stderr = ts.Stderr()
	err := cmd.Run()
	if _, exited := errors.AsType[*exec.ExitError](err); !exited {
		ts.Check(err)
	}
	return cmd.ProcessState.ExitCode()
}

// inProcess runs commands in the test's process. Most take less time than starting imapd would.
type inProcess struct {
	mu sync.Mutex // guards the working directory and the environment
}

// run is a scriptRunner.
func (p *inProcess) run(ts *testscript.TestScript, input string, args []string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	dir, err := os.Getwd()
	ts.Check(err)
	defer os.Chdir(dir)
	ts.Check(os.Chdir(ts.MkAbs(".")))
	for _, name := range scriptVariables {
		defer setOrUnset(name, os.Getenv(name))
		ts.Check(setOrUnset(name, ts.Getenv(name)))
	}
	return run(args, strings.NewReader(input), ts.Stdout(), ts.Stderr())
}

func setOrUnset(name, value string) error {
	if value == "" {
		return os.Unsetenv(name)
	}
	return os.Setenv(name, value)
}
