package main

import (
	"os"
	"syscall"
	"testing"
)

// TestClosedTerminalEndsQuickStart is not parallel, because its signal would reload other tests' servers.
func TestClosedTerminalEndsQuickStart(t *testing.T) {
	person, tty := openTerminal(t)
	a := &app{stdin: tty}
	ctx, stop := a.whileTerminalIsOpen(t.Context())
	defer stop()
	if ctx.Err() != nil {
		t.Fatal("the context has ended while the terminal is open")
	}
	person.Close()
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	<-ctx.Done()
}
