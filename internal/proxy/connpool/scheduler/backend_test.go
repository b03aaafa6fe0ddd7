package scheduler

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// A backendRun is a Backend with a clock.
type backendRun struct {
	Backend
	now      time.Time
	deadline time.Time
	began    []time.Time // of all logins that were allowed
}

func newBackendRun(change func(*BackendLimits)) *backendRun {
	limits := &BackendLimits{
		LoginInterval: 100 * time.Millisecond,
		LoginWait:     time.Second,
		LoginBurst:    4,
		BackoffMin:    250 * time.Millisecond,
		BackoffMax:    8 * time.Second,
		Backoff:       func(int) time.Duration { return 8 * time.Second },
	}
	if change != nil {
		change(limits)
	}
	r := &backendRun{now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}
	r.SetLimits(limits)
	return r
}

func (r *backendRun) plan() {
	var decided []*Login
	decided, r.deadline = r.Plan(r.now)
	for _, l := range decided {
		if l.Verdict == Begin {
			r.began = append(r.began, r.now)
		}
	}
}

func (r *backendRun) login(priority Priority) *Login {
	l := new(Login)
	r.Enqueue(r.now, l, priority)
	r.plan()
	return l
}

func (r *backendRun) finish(l *Login, outcome Outcome) {
	r.Finish(r.now, l, outcome)
	r.plan()
}

// pass lets time pass, and plans only at the deadlines.
func (r *backendRun) pass(d time.Duration) {
	end := r.now.Add(d)
	for !r.deadline.IsZero() && !r.deadline.After(end) {
		r.now = r.deadline
		r.plan()
	}
	r.now = end
}

func wantVerdict(t *testing.T, what string, l *Login, want Verdict) {
	t.Helper()
	if l.Verdict != want {
		t.Errorf("%s: got the verdict %d, want %d", what, l.Verdict, want)
	}
}

func TestLoginsThatGiveUpDelayNobody(t *testing.T) {
	r := newBackendRun(func(l *BackendLimits) { l.LoginBurst = 1 })
	r.login(ForClient)
	for range 50 {
		r.finish(r.login(ForClient), Inconclusive)
	}
	l := r.login(ForClient)
	r.pass(r.limits.LoginInterval)
	wantVerdict(t, "after one interval", l, Begin)
}

func TestNewLimitsApplyAtOnce(t *testing.T) {
	const interval = 5 * time.Millisecond
	for name, change := range map[string]func(*BackendLimits){
		"a shorter interval":  func(l *BackendLimits) { l.LoginInterval = interval },
		"and a smaller burst": func(l *BackendLimits) { l.LoginInterval, l.LoginBurst = interval, 1 },
	} {
		r := newBackendRun(func(l *BackendLimits) { l.LoginInterval = time.Minute })
		for range r.limits.LoginBurst {
			r.login(ForNewClient)
		}
		change(r.limits)
		l := r.login(ForNewClient)
		wantVerdict(t, name+", right after the burst", l, Queued)
		r.pass(interval)
		wantVerdict(t, name, l, Begin)
	}
}

func TestClientsDoNotQueueBehindBackgroundLogins(t *testing.T) {
	r := newBackendRun(func(l *BackendLimits) { l.LoginBurst = 8 })
	var background []*Login
	for range 100 {
		background = append(background, r.login(ForNobody))
	}
	r.pass(time.Second)
	wantVerdict(t, "a client", r.login(ForNewClient), Begin)
	wantVerdict(t, "without a slot", background[minSlots], Queued)

	r.finish(background[0], Reached)
	wantVerdict(t, "with a free slot", background[minSlots], Begin)
	r.pass(slotTime)
	wantVerdict(t, "beside logins that hang", background[minSlots+1], Begin)
	r.Enqueue(r.now, background[99], ForNewClient)
	r.plan()
	wantVerdict(t, "when a client waits for it", background[99], Begin)
}

func TestLoginsDuringOutage(t *testing.T) {
	down := func(change func(*BackendLimits)) *backendRun {
		r := newBackendRun(change)
		r.finish(r.login(ForClient), NotReached)
		return r
	}
	// probing returns a probe, and a login that has arrived just after it.
	probing := func() (r *backendRun, probe, second *Login) {
		r = down(nil)
		r.pass(r.limits.BackoffMax)
		return r, r.login(ForClient), r.login(ForNewClient)
	}

	r := down(nil)
	wantVerdict(t, "a client with a connection", r.login(ForClient), BackendDown)
	first, second := r.login(ForNewClient), r.login(ForNewClient)
	r.pass(r.limits.BackoffMin)
	wantVerdict(t, "a new client", first, Begin)
	r.finish(first, NotReached)
	wantVerdict(t, "another one, after the probe has failed", second, BackendDown)

	r, probe, second := probing()
	r.Greeted(probe)
	r.plan()
	wantVerdict(t, "after the probe's greeting", second, Begin)

	r, _, second = probing()
	r.pass(probeWait)
	wantVerdict(t, "beside a probe that hangs", second, BackendDown)
}

// TestBackendProperties checks the rate of logins, and that each one gets a verdict: a client's in time.
func TestBackendProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := newBackendRun(func(*BackendLimits) {})
		var open []*Login
		t.Repeat(map[string]func(*rapid.T){
			"logins": func(t *rapid.T) {
				priority := rapid.SampledFrom([]Priority{ForNobody, ForHint, ForClient, ForNewClient}).Draw(t, "priority")
				for range rapid.IntRange(1, 20).Draw(t, "count") {
					open = append(open, r.login(priority))
				}
			},
			"finish": func(t *rapid.T) {
				if len(open) == 0 {
					return
				}
				i := rapid.IntRange(0, len(open)-1).Draw(t, "login")
				outcome := Inconclusive
				if open[i].Verdict == Begin {
					outcome = rapid.SampledFrom([]Outcome{Inconclusive, Reached, NotReached}).Draw(t, "outcome")
				}
				r.finish(open[i], outcome)
				open = slices.Delete(open, i, i+1)
			},
			"wait": func(t *rapid.T) { r.pass(time.Duration(rapid.IntRange(1, 3000).Draw(t, "ms")) * time.Millisecond) },
			"": func(t *rapid.T) {
				longest := r.limits.LoginWait + Slow + 2*probeWait
				for _, l := range open {
					if l.Verdict == Queued && !r.deadline.After(r.now) {
						t.Fatalf("a login is queued, but the deadline is %v", r.deadline)
					}
					if waited := r.now.Sub(l.since); l.Verdict == Queued && l.Priority >= ForClient && waited > longest {
						t.Fatalf("a client has waited for %v, want at most %v", waited, longest)
					}
				}
			},
		})
		burst := r.limits.LoginBurst
		for i := burst; i < len(r.began); i++ {
			if span := r.began[i].Sub(r.began[i-burst]); span < r.limits.LoginInterval {
				t.Fatalf("%d logins within %v", burst+1, span)
			}
		}
	})
}
