package director

import (
	"context"
	"time"

	"github.com/starling-mail/starling/internal/proxy/health"
)

// A Probe connects to a service of the server with this address, and waits for its greeting until
// ctx ends. The outcome is never Neutral: the probe would be repeated at once.
type Probe func(ctx context.Context, service health.Service, address string) health.Result

const (
	// probeTimeout is the time in which a service must greet.
	probeTimeout = 3 * time.Second
	// patientTimeout replaces it for a service that keeps connections waiting. Only after ten seconds
	// does Dovecot say that it is not full, but waits for its authentication process. Such a
	// server counts as failing after about 25 seconds in all.
	patientTimeout = 15 * time.Second
)

// startProbe probes a service, unless a probe is in progress. It returns a channel that closes when
// the server's condition reflects the result. d.mu is held.
func (d *Director) startProbe(s *server, service health.Service) <-chan struct{} {
	if running := s.probes[service]; running != nil {
		return running
	}
	done := make(chan struct{})
	s.probes[service] = done
	probe, timeout := s.probe, probeTimeout
	if s.health.KeepsWaiting(service) {
		timeout = patientTimeout
	}
	d.start(func(ctx context.Context) {
		defer close(done)
		result := probe.run(ctx, timeout, service, s.address)
		if ctx.Err() != nil {
			return
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(s.probes, service)
		s.health.Connected(service, result)
		d.assess(s)
	})
	return done
}

func (p Probe) run(ctx context.Context, timeout time.Duration, service health.Service, address string) health.Result {
	if p == nil {
		return health.Result{Outcome: health.OK}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return p(ctx, service, address)
}

// Check is called after a service has failed for the user of a hold, which may have been released.
// When Check returns, Hold knows whether the user needs another server, unless ctx has ended.
func (d *Director) Check(ctx context.Context, h *Hold, service health.Service) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := h.u.server
	s.health.Avoid(h.u.name)
	if h.u.holds == 0 {
		d.updateExpiry(h.u)
	}
	d.assess(s)
	if s.status(service).State == health.Suspect {
		probed := d.startProbe(s, service)
		d.mu.Unlock()
		sleep(ctx, 2*probeTimeout, probed)
		d.mu.Lock()
	}
	if s.isUnusable(service) {
		d.probeOthers(ctx, s, verifiedBy(service))
	}
	// A connection that fails names no account. But an IMAP login may also have met a limit of the user.
	status := s.status(service)
	cannotConnect := service != health.IMAP || status.Outcome == health.Failed || status.Outcome == health.Unusable
	if cannotConnect && conditionOf(status) >= degraded {
		s.health.Performed(service, health.Operation(service), h.u.name, health.Failed)
	}
	d.failOver(s)
}

// verifiedBy returns the service whose probe shows whether this node trusts a server. The probes of the other
// services end before STARTTLS.
func verifiedBy(service health.Service) health.Service {
	if service == health.LMTP {
		return health.LMTP
	}
	return health.IMAP
}

// probeOthers probes a service of the other servers in the pool of s. d.mu is held, except while it waits.
func (d *Director) probeOthers(ctx context.Context, s *server, service health.Service) {
	s.othersProbed = time.Now()
	var probes []<-chan struct{}
	for other := range d.servers {
		if other.pool == s.pool && other != s && d.works(other) {
			probes = append(probes, d.startProbe(other, service))
		}
	}
	d.mu.Unlock()
	defer d.mu.Lock()
	for _, probed := range probes {
		sleep(ctx, probeTimeout, probed)
	}
}

// hasVerified reports whether another server has just passed the probe that a failure of s has caused.
func (s *server) hasVerified(other *server, service health.Service) bool {
	isRecent := time.Since(s.othersProbed) < patientTimeout
	return isRecent && other.health.HasGreetedSince(verifiedBy(service), s.othersProbed)
}
