package clientstage

import (
	"slices"
	"time"
)

// This file finds faults that a client's next attempt gets past.

// A failureRun counts a client's failures at one operation that were followed by a success.
type failureRun struct {
	failure             // the latest one, but first and count cover all
	recovered time.Time // the first success
	successes int       // since then
}

// reaches reports whether the failures have this share of the attempts, in percent.
func (run *failureRun) reaches(share int) bool {
	return run.count*100 >= (run.count+run.successes)*share
}

// succeed records a prompt success, which ends the failure of its operation.
func (h *history) succeed(operation string, now time.Time) {
	h.failureRuns = slices.DeleteFunc(h.failureRuns, func(run failureRun) bool {
		return now.Sub(run.last) >= Window || !run.reaches(minFailedShare)
	})
	ended := h.remove(operation)
	i := slices.IndexFunc(h.failureRuns, func(run failureRun) bool { return run.operation == operation })
	switch {
	case i < 0 && ended.count == 0:
	case i < 0:
		h.failureRuns = append(h.failureRuns, failureRun{failure: ended, recovered: now, successes: 1})
	case ended.count == 0:
		h.failureRuns[i].successes++
	default:
		run := &h.failureRuns[i]
		ended.first = run.first
		ended.count += run.count
		run.failure = ended
		run.successes++
	}
}

// latestRun returns the latest run within Window whose failures or slow attempts are frequent.
func (h *history) latestRun(now time.Time, slow bool) (latest failureRun, found bool) {
	for _, run := range h.failureRuns {
		share := minRefusedShare
		if run.Outcome == Failed {
			share = minFailedShare
		}
		counts := run.slow == slow && !run.unknown && now.Sub(run.last) < Window && run.reaches(share)
		if counts && run.last.After(latest.last) {
			latest = run
			found = true
		}
	}
	return latest, found
}

// orIntermittent returns the symptom that describes the stage better: the lasting one, or that of
// the clients who also succeed. These all fail at once now and then, which is no outage.
func (ev evaluator) orIntermittent(lasting Symptom, slow bool) Symptom {
	intermittent := ev.intermittent(slow)
	switch {
	case intermittent.Extent == none:
		return lasting
	case lasting.Extent < Many:
		return intermittent
	case len(intermittent.Users) >= len(lasting.Users) && ev.isProven():
		return intermittent
	}
	return lasting
}

// intermittent counts the attempts that began when half of the affected users had recovered. An
// outage that has ended has none.
func (ev evaluator) intermittent(slow bool) Symptom {
	recovered := ev.medianRecovery(slow)
	if recovered.IsZero() {
		return Symptom{}
	}
	e := ev.gather(func(h *history) (failure, bool) {
		run, found := h.latestRun(ev.now, slow)
		return run.failure, found && run.began.After(recovered)
	})
	symptom := ev.failureOfKnown(e)
	if len(symptom.Users) < minUsers || symptom.Extent < Many {
		return Symptom{}
	}
	symptom.Extent = Many
	symptom.Intermittent = true
	return symptom
}

// medianRecovery returns when half of the known clients with runs had first recovered, or the zero
// time if there are none.
func (ev evaluator) medianRecovery(slow bool) time.Time {
	if ev.record.isCalm(ev.now) {
		return time.Time{}
	}
	var times []time.Time
	add := func(h *history) {
		run, found := h.latestRun(ev.now, slow)
		if found {
			times = append(times, run.recovered)
		}
	}
	for _, h := range ev.record.users.All() {
		add(h)
	}
	for address, h := range ev.record.addresses.All() {
		if ev.recorder.known.usersAt(address, ev.now) != nil {
			add(h)
		}
	}
	if len(times) == 0 {
		return time.Time{}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[(len(times)-1)/2]
}
