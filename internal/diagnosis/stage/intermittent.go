package stage

import (
	"slices"
	"time"
)

// This file finds faults that a client's next attempt gets past.

// A lapse sums up the setbacks of one client at one operation that successes have ended.
type lapse struct {
	setback             // the latest one, but first and count cover all
	recovered time.Time // the first success
	successes int       // since then
}

// reaches reports whether the setbacks have this share of the attempts, in percent.
func (l *lapse) reaches(share int) bool {
	return l.count*100 >= (l.count+l.successes)*share
}

// succeed records a prompt success, which ends the setback of its operation.
func (h *history) succeed(operation string, now time.Time) {
	h.lapses = slices.DeleteFunc(h.lapses, func(l lapse) bool {
		return now.Sub(l.last) >= Window || !l.reaches(minFailedShare)
	})
	ended := h.remove(operation)
	i := slices.IndexFunc(h.lapses, func(l lapse) bool { return l.operation == operation })
	switch {
	case i < 0 && ended.count == 0:
	case i < 0:
		h.lapses = append(h.lapses, lapse{setback: ended, recovered: now, successes: 1})
	case ended.count == 0:
		h.lapses[i].successes++
	default:
		l := &h.lapses[i]
		ended.first = l.first
		ended.count += l.count
		l.setback = ended
		l.successes++
	}
}

// latestLapse returns the latest lapse within Window whose failures or slow attempts are frequent.
func (h *history) latestLapse(now time.Time, slow bool) (latest lapse, found bool) {
	for _, l := range h.lapses {
		share := minRefusedShare
		if l.Outcome == Failed {
			share = minFailedShare
		}
		counts := l.slow == slow && !l.unknown && now.Sub(l.last) < Window && l.reaches(share)
		if counts && l.last.After(latest.last) {
			latest = l
			found = true
		}
	}
	return latest, found
}

// orIntermittent returns the symptom that describes the stage better: the lasting one, or that of
// the clients who also succeed. These all fail at once now and then, which is no outage.
func (j judge) orIntermittent(lasting Symptom, slow bool) Symptom {
	intermittent := j.intermittent(slow)
	switch {
	case intermittent.Extent == none:
		return lasting
	case lasting.Extent < Many:
		return intermittent
	case len(intermittent.Users) >= len(lasting.Users) && j.isProven():
		return intermittent
	}
	return lasting
}

// intermittent counts the attempts that began when half of the affected users had recovered. An
// outage that has ended has none.
func (j judge) intermittent(slow bool) Symptom {
	recovered := j.medianRecovery(slow)
	if recovered.IsZero() {
		return Symptom{}
	}
	e := j.gather(func(h *history) (setback, bool) {
		l, found := h.latestLapse(j.now, slow)
		return l.setback, found && l.began.After(recovered)
	})
	symptom := j.failureOfKnown(e)
	if len(symptom.Users) < minUsers || symptom.Extent < Many {
		return Symptom{}
	}
	symptom.Extent = Many
	symptom.Intermittent = true
	return symptom
}

// medianRecovery returns when half of the known clients with lapses had first recovered, or the zero
// time if there are none.
func (j judge) medianRecovery(slow bool) time.Time {
	if j.record.isCalm(j.now) {
		return time.Time{}
	}
	var times []time.Time
	add := func(h *history) {
		l, found := h.latestLapse(j.now, slow)
		if found {
			times = append(times, l.recovered)
		}
	}
	for _, h := range j.record.users.All() {
		add(h)
	}
	for address, h := range j.record.addresses.All() {
		if j.recorder.known.usersAt(address, j.now) != nil {
			add(h)
		}
	}
	if len(times) == 0 {
		return time.Time{}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[(len(times)-1)/2]
}
