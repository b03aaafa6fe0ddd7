package main

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// A drain is a running "imapd cluster drain".
type drain struct {
	cmd    *exec.Cmd
	out    *bufio.Reader
	stderr bytes.Buffer
}

func startDrain(t *testing.T, file string, args ...string) *drain {
	t.Helper()
	d := &drain{cmd: exec.Command("imapd", append([]string{"cluster", "drain", "--config", file}, args...)...)}
	out, err := d.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	d.out, d.cmd.Stderr = bufio.NewReader(out), &d.stderr
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.cmd.Process.Kill() })
	return d
}

// expect reads a line that begins with prefix.
func (d *drain) expect(t *testing.T, prefix string) {
	t.Helper()
	line, err := d.out.ReadString('\n')
	if !strings.HasPrefix(line, prefix) {
		t.Fatalf("%q (%v), want %q\n%s", line, err, prefix, d.stderr.Bytes())
	}
}

// interrupted waits until the command ends, and checks that it reports the interruption.
func (d *drain) interrupted(t *testing.T) {
	t.Helper()
	if err := d.cmd.Wait(); err == nil || !strings.Contains(d.stderr.String(), "drain: interrupted") {
		t.Errorf("%v\n%s", err, d.stderr.Bytes())
	}
}

// drainable starts a server and connects a client to it. The function ready returns the server's
// answer on /readyz, and connects returns the server's answer to a new IMAP connection.
func drainable(t *testing.T) (p *process, file string, client *imapClient, ready, connects func() string) {
	t.Helper()
	admin, imap := freeAddr(t), freeAddr(t)
	_, file = folder(t, fmt.Sprintf("[[listen]]\naddress = %q\nprotocol = \"imap\"\n[admin]\nlisten = %q\n", imap, admin))
	p = start(t, "serve", "--config", file)
	p.await("serving")
	client = dialIMAP(t, imap)
	ready = func() string {
		_, body := fetch(t, "http://"+admin+"/readyz")
		return strings.TrimSpace(body)
	}
	connects = func() string {
		c, err := net.Dial("tcp", imap)
		if err != nil {
			return "refused"
		}
		c.Close()
		return "accepted"
	}
	return p, file, client, ready, connects
}

func want(t *testing.T, what string, got func() string, want string) {
	t.Helper()
	if s := got(); s != want {
		t.Errorf("%s: %q, want %q", what, s, want)
	}
}

// TestDrainIsUndone: during the delay, clients are served as usual. A second drain is refused.
// "cluster drain --off" ends the first one, and then the server accepts clients as before.
func TestDrainIsUndone(t *testing.T) {
	t.Parallel()
	p, file, client, ready, connects := drainable(t)
	want(t, "before", ready, "ready")
	first := startDrain(t, file, "--delay", "1h")
	first.expect(t, "no longer ready; new connections will be refused in 1h0m0s; still connected: 1 client")
	want(t, "in the delay", ready, "draining")
	want(t, "in the delay", connects, "accepted")
	second := startDrain(t, file)
	if err := second.cmd.Wait(); err == nil || !strings.Contains(second.stderr.String(), "already being drained") {
		t.Errorf("a second drain: %v\n%s", err, second.stderr.Bytes())
	}
	imapd(t, "cluster", "drain", "--off", "--config", file)
	first.interrupted(t)
	want(t, "afterwards", ready, "ready")
	want(t, "afterwards", connects, "accepted")

	// Drain again, this time to the end.
	imapd(t, "cluster", "drain", "--delay", "0s", "--config", file)
	client.next("* BYE [UNAVAILABLE]")
	want(t, "drained", ready, "draining")
	want(t, "drained", connects, "refused")
	imapd(t, "cluster", "drain", "--off", "--config", file)
	want(t, "in the end", ready, "ready")
	want(t, "in the end", connects, "accepted")
	p.stop()
}

// TestDrainIsInterrupted: when the command "cluster drain" is interrupted, the drain stops, and the
// node stays unready.
func TestDrainIsInterrupted(t *testing.T) {
	t.Parallel()
	p, file, _, ready, _ := drainable(t)
	d := startDrain(t, file, "--delay", "1h")
	d.expect(t, "no longer ready")
	d.cmd.Process.Signal(syscall.SIGINT)
	d.cmd.Wait()
	// The server accepts another drain as soon as it has noticed the interruption.
	if err := eventually(func() error {
		return exec.Command("imapd", "cluster", "drain", "--delay", "0s", "--config", file).Run()
	}); err != nil {
		t.Error(err)
	}
	want(t, "drained", ready, "draining")
	p.stop()
}

// TestStopWhileDraining: SIGTERM stops a server that is being drained.
func TestStopWhileDraining(t *testing.T) {
	t.Parallel()
	p, file, client, _, _ := drainable(t)
	d := startDrain(t, file, "--delay", "1h")
	d.expect(t, "no longer ready")
	p.stop()
	client.next("* BYE")
	if err := d.cmd.Wait(); err == nil {
		t.Error("the drain was completed")
	}
}
