package testhost

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// startTimeout is the time limit until a server listens. It is long for the sake of busy machines.
const startTimeout = 2 * time.Minute

// orphanTime is how long the children of a server may outlive it. Dovecot leaves a mail process
// behind if it is stopped during a login.
const orphanTime = 20 * time.Second

// A Process is a server that runs as a child process.
type Process struct {
	cmd    *exec.Cmd
	log    log
	done   chan struct{} // closed at the end of the process
	killed atomic.Bool   // Kill was called
}

// An Endpoint is an address to dial. Its network is "tcp" or "unix".
type Endpoint struct{ Network, Addr string }

// Start runs a command and returns when it listens on every endpoint. If the process ends before
// that, or takes too long, the error contains its output.
//
// The caller must end the process with Stop, Kill or Wait.
func Start(ctx context.Context, listens []Endpoint, name string, args ...string) (*Process, error) {
	p := &Process{cmd: exec.Command(name, args...), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = &p.log, &p.log
	p.cmd.SysProcAttr, p.cmd.WaitDelay = procAttr(), orphanTime
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.done)
		if errors.Is(p.cmd.Wait(), exec.ErrWaitDelay) { // else cmd.ProcessState has the result
			syscall.Kill(-p.PID(), syscall.SIGKILL)
		}
	}()

	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, errors.New("the time limit is over"))
	defer cancel()
	ready, ended := context.WithCancelCause(ctx)
	defer ended(nil)
	go func() {
		select {
		case <-p.done:
			ended(fmt.Errorf("the process ended: %v", p.cmd.ProcessState))
		case <-ready.Done():
		}
	}()
	for _, e := range listens {
		if err := await(ready, e.Network, e.Addr); err != nil {
			p.Kill()
			return nil, fmt.Errorf("%s: %w\n%s", name, err, p.Log())
		}
	}
	return p, nil
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Log returns the output of the process so far, standard output and standard error together.
func (p *Process) Log() string { return p.log.String() }

// Signal sends a signal. It is not an error if the process has already ended.
func (p *Process) Signal(sig os.Signal) error {
	if err := p.cmd.Process.Signal(sig); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// Kill kills the process (SIGKILL) and waits for its end.
func (p *Process) Kill() {
	p.killed.Store(true)
	p.Signal(os.Kill)
	<-p.done
}

// Wait waits until the process ends by itself, and returns its exit code. After limit it kills the
// process, which is an error.
func (p *Process) Wait(limit time.Duration) (int, error) {
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-p.done:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-t.C:
		p.Kill()
		return -1, fmt.Errorf("process %d still ran after %v and was killed\n%s", p.PID(), limit, p.Log())
	}
}

// Stop sends SIGTERM to the process and waits for its end like Wait. An exit code other than 0 is
// an error, unless Kill was called before.
func (p *Process) Stop(limit time.Duration) error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	killed := p.killed.Load()
	code, err := p.Wait(limit)
	if err == nil && code != 0 && !killed {
		err = fmt.Errorf("process %d ended: %v\n%s", p.PID(), p.cmd.ProcessState, p.Log())
	}
	return err
}

// log is a buffer that is safe for concurrent use.
type log struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}
