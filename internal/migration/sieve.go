package migration

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/starling-mail/starling/internal/proxy"
	"github.com/starling-mail/starling/internal/proxy/placement"
)

const (
	sieveTimeout = 5 * time.Second
	// maxSieveFailures is the number of failures in a row after which a server is no longer asked. Each one
	// costs time, and refused logins make a server delay or ban the node.
	maxSieveFailures = 3
)

// findScript notes the user's active Sieve script at the source. A failure stops nothing.
func (r *run) findScript(ctx context.Context) {
	name, err := r.activeScript(ctx, r.plan.Source, r.source)
	if err != nil {
		r.result.Sieve = fmt.Sprintf("the source cannot be checked for an active Sieve script: %v", err)
		return
	}
	r.script = name
}

// checkScript reports the script if the target lacks it. It runs after the pause, because the copier
// may bring the script along.
func (r *run) checkScript(ctx context.Context) {
	if r.script == "" {
		return
	}
	name, err := r.activeScript(ctx, r.plan.Target, r.target)
	switch {
	case err != nil:
		r.result.Sieve = fmt.Sprintf("the Sieve script %q is active at the source, and the target cannot be checked: %v", r.script, err)
	case name != r.script:
		r.result.Sieve = fmt.Sprintf("the Sieve script %q is active at the source, but not at the target: "+
			"copy it, or its filters and forwarding end with the switch", r.script)
	}
}

func (r *run) activeScript(ctx context.Context, side placement.Side, a account) (string, error) {
	login := r.Master.Auth(r.plan.User)
	switch {
	case a.remote != nil:
		login = a.remote.Auth
	default: // the sketch does not ask the store
		return "", nil
	}
	if err := r.sieveFailures.lasting(side.Address); err != nil {
		return "", err
	}
	name, err := proxy.ActiveScript(ctx, r.Config, side, login, sieveTimeout)
	r.sieveFailures.record(side.Address, err)
	return name, err
}

// sieveFailures has the errors of each server since its last success. The zero value is empty.
type sieveFailures struct {
	mu       sync.Mutex
	byServer map[string][]error
}

// lasting returns an error if a server should no longer be asked.
func (f *sieveFailures) lasting(server string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	failures := f.byServer[server]
	if len(failures) < maxSieveFailures {
		return nil
	}
	return fmt.Errorf("ManageSieve has failed for earlier users: %w", failures[0])
}

func (f *sieveFailures) record(server string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.byServer, server)
		return
	}
	if f.byServer == nil {
		f.byServer = make(map[string][]error)
	}
	f.byServer[server] = append(f.byServer[server], err)
}
