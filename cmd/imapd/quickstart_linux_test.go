package main

import (
	"os"
	"os/signal"
	"syscall"
	"testing"
)

// TestClosedTerminalEndsQuickStart is not parallel, because its signal would reload other tests' servers.
func TestClosedTerminalEndsQuickStart(t *testing.T) {
	// The context may end before the signal arrives, which would then end the tests.
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)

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
	<-hangup
	<-ctx.Done()
}
