package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/starling-mail/starling/e2e/dovecot"
	"github.com/starling-mail/starling/e2e/netproxy"
)

// A scene is a list of measurements of the same servers, which become rows of one table.
type scene struct {
	table  string // name in docs/internals/performance.md
	peers  []peer
	users  int
	behind *dovecot.Config // the server with the mail, if the peers are proxies
	delay  time.Duration   // round trip between the proxies and this server
	tls    bool            // between the proxies and this server
	fresh  bool            // new servers for each measurement: earlier work would increase their memory
	once   bool            // the measurements are not repeated
	// fake puts the peers in front of package fakebackend. Each run has new servers, and the machine to itself.
	fake bool
	// prepare runs once for each peer before the measurements, for all peers at the same time.
	prepare *measurement
	list    []measurement
}

// A measurement is one run of imapload, and the figures taken from its report.
type measurement struct {
	name   string // the flag -only selects measurements by name
	args   string // of imapload
	beside string // arguments for the clients of other users, who keep the server busy meanwhile
	// run replaces imapload, and returns figures by row.key. behind is nil unless the peers are proxies.
	run     func(ctx context.Context, on, behind *server) (map[string]float64, error)
	once    bool // it is not repeated
	restart bool // the server is restarted before each run
	indexed bool // only for servers with a search index
	// onlyProxy means that imapload measures the proxy apart from its backend, as in all fresh scenes.
	onlyProxy bool
	rows      []row
}

// A runner takes measurements.
type runner struct {
	tool    string // path of the built imapload
	only    *regexp.Regexp
	repeat  int // least number of runs of a measurement
	most    int // largest number, if the runs do not agree
	t       time.Duration
	mu      sync.Mutex // held while servers start, so that they choose different ports, and guards results
	results results
}

func newRunner(ctx context.Context, dir string) (*runner, error) {
	r := &runner{tool: filepath.Join(dir, "imapload"), results: results{}}
	if out, err := exec.CommandContext(ctx, "go", "build", "-o", r.tool, "./bench/imapload").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build imapload: %w\n%s", err, out)
	}
	return r, nil
}

// run takes the measurements of a scene. The peers run at the same time and are measured in turn, so
// that other load on the machine affects all of them equally.
func (r *runner) run(ctx context.Context, s scene) error {
	s.list = slices.DeleteFunc(slices.Clone(s.list), func(m measurement) bool { return !r.only.MatchString(m.name) })
	if len(s.list) == 0 {
		return nil
	}
	if s.fake {
		return r.runInTurn(ctx, s)
	}
	if !s.fresh {
		return r.with(ctx, s, s.peers, s.list, newBarriers(1))
	}
	// Memory does not depend on the load of the machine, so these measurements run at the same time.
	count := len(s.list) * len(s.peers)
	together := newBarriers(count)
	errs := make(chan error)
	for _, m := range s.list {
		for _, p := range s.peers {
			go func() { errs <- r.with(ctx, s, []peer{p}, []measurement{m}, together) }()
		}
	}
	var err error
	for range count {
		err = errors.Join(err, <-errs)
	}
	return err
}

// runInTurn takes each measurement of each peer with servers of its own.
func (r *runner) runInTurn(ctx context.Context, s scene) (err error) {
	s.once = true
	for range r.repeat {
		for _, m := range s.list {
			for _, p := range s.peers {
				err = errors.Join(err, r.with(ctx, s, []peer{p}, []measurement{m}, newBarriers(1)))
			}
		}
	}
	return err
}

// barriers keep servers from starting or stopping while others are measured. Memory is counted as PSS,
// which depends on the number of processes that share a program's pages.
type barriers struct{ started, measured sync.WaitGroup }

// newBarriers returns the barriers for this number of concurrent calls of with.
func newBarriers(calls int) *barriers {
	b := &barriers{}
	b.started.Add(calls)
	b.measured.Add(calls)
	return b
}

// with starts the peers, takes the measurements and stops the peers.
func (r *runner) with(ctx context.Context, s scene, peers []peer, list []measurement, b *barriers) (err error) {
	behind, running, closers, err := r.start(ctx, s, peers)
	b.started.Done()
	b.started.Wait()
	defer func() {
		b.measured.Done()
		b.measured.Wait()
		for _, f := range slices.Backward(closers) {
			err = errors.Join(err, f())
		}
	}()
	if err != nil {
		return err
	}
	if s.prepare != nil {
		errs := make([]error, len(peers))
		var all sync.WaitGroup
		for i, p := range peers {
			all.Go(func() { errs[i] = r.take(ctx, s, *s.prepare, p, running[i], behind) })
		}
		all.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
	for runs := 1; len(list) > 0; runs++ {
		for _, m := range list {
			for i, p := range peers {
				if err := r.take(ctx, s, m, p, running[i], behind); err != nil {
					return err
				}
			}
		}
		list = slices.DeleteFunc(list, func(m measurement) bool {
			if s.fresh || s.once || m.once {
				return true
			}
			if runs < r.repeat {
				return false
			}
			return runs >= r.most || r.results.agree(s.table, m.rows)
		})
	}
	return nil
}

// take runs a measurement once, and adds its figures to the results.
func (r *runner) take(ctx context.Context, s scene, m measurement, p peer, on, behind *server) error {
	if m.indexed && on.index == nil {
		return nil
	}
	figures, err := r.measure(ctx, s, m, on, behind)
	if err != nil {
		return fmt.Errorf("%s: %s: %w\n%s", p.name, m.name, err, lastLines(on.log(), 20))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var shown strings.Builder
	for _, f := range m.rows {
		if v, ok := figures[f.key]; ok {
			r.results.add(s.table, p.name, f.name, v)
			fmt.Fprintf(&shown, " %s", number(v))
		}
	}
	cpuName := m.name + "_cpu_ms"
	cpu := figures["server_cpu_ms_per_op"]
	hasRow := slices.ContainsFunc(m.rows, func(f row) bool { return f.name == cpuName })
	if cpu > 0 && behind == nil && !hasRow {
		r.results.add(s.table, p.name, cpuName, cpu)
	}
	fmt.Fprintf(os.Stderr, "%s  %s, %s:%s (others used %.2f cores)\n",
		time.Now().Format("15:04:05"), m.name, p.name, shown.String(), figures["others_cores"])
	return nil
}

// start starts the peers, and the server behind them if they are proxies. After an error too, the
// caller must call the closers, beginning with the last.
func (r *runner) start(
	ctx context.Context,
	s scene,
	peers []peer,
) (behind *server, running []*server, closers []func() error, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var mail backend
	switch {
	case s.fake:
		behind, err = startFake()
	case s.behind != nil:
		behind, err = dovecotPeer("", *s.behind).start(ctx, s.users, backend{})
	}
	if err != nil {
		return nil, nil, nil, fmt.Errorf("server behind the proxies: %w", err)
	}
	if behind != nil {
		closers = append(closers, behind.close)
		mail = backend{imap: behind.imap[0], lmtp: behind.lmtp[0]}
		if s.tls {
			mail.imap = behind.imaps[0]
			mail.caFile = behind.certFile
		}
		if s.delay > 0 {
			far, err := netproxy.Listen("127.0.0.1", mail.imap, netproxy.Faults{Delay: s.delay / 2})
			if err != nil {
				return nil, nil, closers, err
			}
			closers = append(closers, far.Close)
			mail.imap = far.Addr()
		}
	}
	for _, p := range peers {
		one, err := p.start(ctx, s.users, mail)
		if err != nil {
			return nil, nil, closers, fmt.Errorf("%s cannot start: %w", p.name, err)
		}
		running = append(running, one)
		closers = append(closers, one.close)
	}
	return behind, running, closers, nil
}

// measure takes one measurement of one server.
func (r *runner) measure(ctx context.Context, s scene, m measurement, on, behind *server) (map[string]float64, error) {
	if m.restart {
		if err := on.restart(ctx); err != nil {
			return nil, err
		}
	}
	if m.run != nil {
		return m.run(ctx, on, behind)
	}
	pids := slices.Clone(on.pids)
	more := []string{}
	switch {
	case behind != nil && (s.fresh || m.onlyProxy):
		more = []string{"-behind", behind.imap[0], "-behind-pids", strconv.Itoa(behind.pids[0])}
	case behind != nil:
		pids = append(pids, behind.pids...) // they are no other programs
	}
	command := func(line string) []string {
		args := strings.Fields(line)
		addrs := on.imap
		if slices.Contains(args, "-tls") {
			addrs = on.imaps
		}
		all := []string{
			args[0],
			"-addr", strings.Join(addrs, ","),
			"-user", userPattern,
			"-users", strconv.Itoa(s.users),
			"-pass", password,
			"-t", r.t.String(),
		}
		if slices.Contains(args, "deliver") || args[0] == "folders" {
			all = append(all, "-lmtp", strings.Join(on.lmtp, ","), "-domain", on.domain)
		}
		if len(pids) > 0 {
			all = append(all, "-pids", strings.Trim(strings.Join(strings.Fields(fmt.Sprint(pids)), ","), "[]"))
		}
		return append(append(all, more...), args[1:]...) // the last value of a flag counts
	}
	if m.beside != "" {
		busy, stop := context.WithCancel(ctx)
		begun, ended := make(chan struct{}), make(chan error, 1)
		go func() {
			_, err := r.load(busy, command(m.beside+" -t 10m"), func(string) error { close(begun); return nil })
			ended <- err
		}()
		defer func() { stop(); <-ended }()
		select {
		case <-begun:
		case err := <-ended:
			ended <- err
			return nil, err
		}
	}
	return r.load(ctx, command(m.args), func(event string) error {
		if event == "restart" {
			return on.restart(ctx)
		}
		return nil
	})
}

// load runs imapload and returns its report. It calls the function event with each line before it.
func (r *runner) load(ctx context.Context, args []string, event func(string) error) (map[string]float64, error) {
	cmd := exec.CommandContext(ctx, r.tool, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	var report strings.Builder
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if text := lines.Text(); report.Len() > 0 || text == "{" {
			report.WriteString(text)
		} else {
			err = errors.Join(err, event(text))
		}
	}
	if failed := cmd.Wait(); failed != nil || err != nil {
		return nil, errors.Join(failed, err, errors.New(strings.TrimSpace(stderr.String())))
	}
	figures := map[string]float64{}
	err = json.Unmarshal([]byte(report.String()), &figures)
	return figures, err
}

func lastLines(log string, n int) string {
	lines := strings.Split(strings.TrimSpace(log), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
