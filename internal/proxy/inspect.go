package proxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/auth"
	"github.com/starling-mail/starling/internal/config"
	"github.com/starling-mail/starling/internal/proxy/health"
	"github.com/starling-mail/starling/internal/proxy/passthrough"
)

// This file inspects POP3, ManageSieve and submission for the status; see health.Server.Inspected. An inspection
// has as much time as a login, so it may go on after the status has been given.

// localSubmission stands for the backend in the name of the submission server of the local users.
const localSubmission = "proxy.submission"

// ServiceLoginTimeout returns the time for a login to a server of POP3, ManageSieve or submission.
func ServiceLoginTimeout(c *config.Config) time.Duration { return c.IMAP.LoginTimeout / 2 }

// isInspected reports whether a service is one of package passthrough.
func isInspected(name health.Service) bool { return name != health.IMAP && name != health.LMTP }

// LocalSubmission returns the submission server of the local users, if the node has one and listens for its clients.
func (p *Proxy) LocalSubmission() (Backend, bool) {
	c := p.o.Config()
	server, err := localServer(c, auth.ProtocolSMTP)
	isSubmission := func(l config.Listen) bool {
		return l.Protocol == config.ProtocolSubmission || l.Protocol == config.ProtocolSubmissions
	}
	if err != nil || !slices.ContainsFunc(c.Listen, isSubmission) {
		return Backend{}, false
	}
	target := func() (*passthrough.Target, error) { return p.localTarget(auth.ProtocolSMTP) }
	return Backend{
		Server: p.health.Server(localSubmission, server.Address),
		checks: map[health.Service]checkFunc{health.Submission: p.inspecting(target)},
	}, true
}

// A targetFunc returns the service to inspect.
type targetFunc func() (*passthrough.Target, error)

// inspecting returns the check that inspects a service. It waits for at most checkTimeout.
func (p *Proxy) inspecting(target targetFunc) checkFunc {
	return func(server *health.Server, name health.Service, report reportFunc) {
		ended := p.inspections.start(checkKey(server, name), func(ctx context.Context) {
			began := time.Now()
			result := p.inspect(ctx, name, target, report)
			server.Inspected(name, result, time.Since(began) >= checkTimeout)
		})
		select {
		case <-ended:
		case <-time.After(checkTimeout):
			server.InspectionIsSlow(name)
		}
	}
}

// inspect returns the result of all steps. report gets only whether the server has greeted.
func (p *Proxy) inspect(ctx context.Context, name health.Service, target targetFunc, report reportFunc) health.Result {
	t, err := target()
	if err != nil {
		report(name, probeResult(err))
		return probeResult(err)
	}
	limit := ServiceLoginTimeout(p.o.Config())
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	awaited := "greeting"
	t.Greeted = func(err error) {
		report(name, explainTimeout(probeResult(err), awaited, limit))
		if err == nil {
			awaited = "capabilities"
		}
	}
	err = passthrough.Probe(ctx, passthrough.Service(name), t, p.hostname())
	if errors.Is(err, passthrough.ErrNoLogin) {
		return health.Result{Outcome: health.NoLogin, Err: err}
	}
	return explainTimeout(probeResult(err), awaited, limit)
}

// explainTimeout replaces the text of a timeout, which means nothing to an operator.
func explainTimeout(r health.Result, awaited string, limit time.Duration) health.Result {
	if r.Outcome == health.Busy && isTimeout(r.Err) {
		r.Err = explainedTimeout{fmt.Sprintf("no %s within %v", awaited, limit), r.Err}
	}
	return r
}

type explainedTimeout struct {
	text    string
	timeout error
}

func (e explainedTimeout) Error() string { return e.text }
func (e explainedTimeout) Unwrap() error { return e.timeout }

// reportLogin reports a successful login, which contradicts a failed inspection.
func reportLogin(server *health.Server, name health.Service, account string, t *passthrough.Target) {
	server.Served(name, account, health.Result{Outcome: health.OK})
	if t.HidesLogin {
		server.AcceptedHiddenLogin(name)
	}
}

// runningInspections has at most one inspection for each service of each server. The zero value has none.
type runningInspections struct {
	mu      sync.Mutex
	byKey   map[string]runningInspection
	stopped bool
	all     sync.WaitGroup
}

type runningInspection struct {
	ended  chan struct{}
	cancel context.CancelFunc
}

// start runs inspect, unless an inspection with this key is running. The channel is closed at the end of either.
func (r *runningInspections) start(key string, inspect func(context.Context)) (ended <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if running, found := r.byKey[key]; found {
		return running.ended
	}
	done := make(chan struct{})
	if r.stopped {
		close(done)
		return done
	}
	if r.byKey == nil {
		r.byKey = make(map[string]runningInspection)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r.byKey[key] = runningInspection{done, cancel}
	r.all.Go(func() {
		defer cancel()
		inspect(ctx)
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.byKey, key)
		close(done)
	})
	return done
}

// StopChecks ends the checks that have outlasted CheckBackends, and waits for them.
func (p *Proxy) StopChecks() {
	r := &p.inspections
	r.mu.Lock()
	r.stopped = true
	for _, running := range r.byKey {
		running.cancel()
	}
	r.mu.Unlock()
	r.all.Wait()
}
