package main

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/starling-mail/starling/e2e/proc"
	"github.com/starling-mail/starling/internal/base/pause"
)

// slowDown leaves a server about a ninth of one core, until restore is called. So the clients and the
// backend, on the same machine, can overload it.
func slowDown(ctx context.Context, on *server) (restore func(), err error) {
	const stopped, running = 44 * time.Millisecond, 5 * time.Millisecond // timers add up to a millisecond
	processes := proc.Tree(on.pids)
	for pid := range processes {
		out, err := exec.CommandContext(ctx, "taskset", "--all-tasks", "--cpu-list", "--pid", "0", strconv.Itoa(pid)).CombinedOutput()
		if err != nil {
			return nil, fmt.Errorf("taskset: %w: %s", err, out)
		}
	}
	signal := func(s syscall.Signal) {
		for pid := range processes {
			_ = syscall.Kill(pid, s) // the clients notice a server that has ended
		}
	}
	ctx, stop := context.WithCancel(ctx)
	var pausing sync.WaitGroup
	pausing.Go(func() {
		for pause.Sleep(ctx, running) == nil {
			signal(syscall.SIGSTOP)
			pause.Sleep(ctx, stopped)
			signal(syscall.SIGCONT)
		}
	})
	return func() {
		stop()
		pausing.Wait()
	}, nil
}

func loginStorm() measurement {
	return measurement{
		name: "login_storm",
		run:  measureLoginStorm,
		rows: []row{
			{"storm_s", "6,000 clients at once, on a ninth of a core: time until all are in IDLE, s", "seconds"},
			{"storm_clients", "", "clients"},
			{"storm_cores", "the same: CPU time that the proxy got, % of a core", "core_percent"},
			{"storm_logins", "the same: backend logins for each client", "logins"},
			{"storm_median_noop_s", "the same: median NOOP of a connected client, s", "median_noop_s"},
			{"storm_noop_s", "the same: slowest NOOP, s", "noop_s"},
			{"storm_median_status_s", "the same: median `imapd status`, s", "median_status_s"},
			{"storm_status_s", "the same: slowest `imapd status`, s", "status_s"},
		},
	}
}

func measureLoginStorm(ctx context.Context, on, behind *server) (map[string]float64, error) {
	const users = 6000
	connected, err := logIn(ctx, on.imaps[0], users, users)
	if err != nil {
		return nil, err
	}
	defer connected.close()
	if err := connected.do("SELECT INBOX", "a OK"); err != nil {
		return nil, err
	}
	restore, err := slowDown(ctx, on)
	if err != nil {
		return nil, err
	}
	defer restore()

	began := time.Now()
	threads := proc.MeasureThreads(on.pids)
	clients := startCrowd(ctx, on.imaps[0], users, 0)
	defer clients.close()
	probes := map[string]func() []float64{
		"noop_s": startProbe(ctx, time.Second, func() bool { return connected.do("NOOP", "a OK") == nil }),
	}
	if on.nodes != nil {
		probes["status_s"] = startProbe(ctx, 5*time.Second, func() bool {
			report, _ := on.nodes[0].Run(ctx, "", "status") // a warning gives an exit code
			return report != ""
		})
	}
	clients.awaitIdle(ctx, users, 8*time.Minute)
	seconds := time.Since(began).Seconds()
	idle := float64(clients.idle.Load())
	figures := map[string]float64{
		"clients":      idle,
		"logins":       float64(behind.fake.Logins.Load()) / max(idle, 1),
		"core_percent": 100 * proc.MeasureThreads(on.pids).Since(threads).CPUTime.Seconds() / seconds,
	}
	if idle == users {
		figures["seconds"] = seconds
	}
	for name, finish := range probes {
		calls := finish()
		if len(calls) > 0 {
			figures[name] = slices.Max(calls)
			figures["median_"+name] = median(calls)
		}
	}
	return figures, nil
}

// startProbe calls try after each pause, until finish is called, which returns the seconds of each call.
// A failure counts as silenceLimit.
func startProbe(ctx context.Context, interval time.Duration, try func() bool) (finish func() []float64) {
	ctx, stop := context.WithCancel(ctx)
	var calls []float64
	var probing sync.WaitGroup
	probing.Go(func() {
		for pause.Sleep(ctx, interval) == nil {
			began := time.Now()
			took := silenceLimit
			if try() {
				took = time.Since(began)
			}
			calls = append(calls, took.Seconds())
		}
	})
	return func() []float64 {
		stop()
		probing.Wait()
		return calls
	}
}

func steadyLoad(factor int) measurement {
	name := fmt.Sprint("load_", factor)
	label := fmt.Sprintf("clients arrive at %d %% of the capacity: logins with SELECT a second", 100*factor)
	return measurement{
		name: name,
		run: func(ctx context.Context, on, _ *server) (map[string]float64, error) {
			return measureSteadyLoad(ctx, on, float64(factor))
		},
		rows: []row{{name, label, "completed"}, {name + "_capacity", "", "capacity"}},
	}
}

// measureSteadyLoad offers a multiple of a server's capacity. Each client tries once, as a new user.
func measureSteadyLoad(ctx context.Context, on *server, factor float64) (map[string]float64, error) {
	const (
		phase    = 20 * time.Second
		patience = 5 * time.Second
		workers  = 16
	)
	restore, err := slowDown(ctx, on)
	if err != nil {
		return nil, err
	}
	defer restore()
	var users, completed atomic.Int64
	var clients sync.WaitGroup
	try := func() {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		user := int(users.Add(1))
		if visit(ctx, on.imaps[0], user, user) == nil {
			completed.Add(1)
		}
	}

	began := time.Now()
	for range workers {
		clients.Go(func() {
			for time.Since(began) < phase/2 && ctx.Err() == nil {
				try()
			}
		})
	}
	clients.Wait()
	capacity := float64(completed.Load()) / time.Since(began).Seconds()

	defer clients.Wait()
	completed.Store(0)
	began = time.Now()
	arrivals := time.Duration(factor * capacity * phase.Seconds())
	for i := range arrivals {
		pause.Sleep(ctx, time.Until(began.Add(phase*i/arrivals)))
		clients.Go(try)
	}
	rate := float64(completed.Load()) / time.Since(began).Seconds()
	return map[string]float64{"capacity": capacity, "completed": rate}, ctx.Err()
}
