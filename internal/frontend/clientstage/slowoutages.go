package clientstage

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/starling-mail/starling/internal/base/lru"
)

// This file finds the outages of quiet sites, where too few users try within Window.

// SlowOutageLife is the time within which minUsers must fail for a slow outage, and for which it then outlasts
// its last failure.
const SlowOutageLife = time.Hour

// lastResults has the last results of the known users at logins, or at the recipients of submitted mail.
type lastResults struct {
	users       lru.Map[string, lastResult]
	lastFailure time.Time
	// outages has the time at which each slow outage was found. It needs no further users to go on.
	outages map[scope]time.Time
}

type lastResult struct {
	failure // the zero value after a success
	passed  time.Time
}

// A scope is one place, or all of them.
type scope struct {
	Place
	all bool
}

// add takes any attempt of a known user.
func (l *lastResults) add(a Attempt, user string, result Result, now time.Time) {
	isRcpt := a.Stage == Command && a.Operation == "RCPT"
	isMail := a.Stage == Command && a.Operation == "MAIL" // no RCPT can follow its refusal
	switch {
	case result.Outcome == OK && (a.Stage == Login || isRcpt):
		*l.users.Limited(user, maxClients) = lastResult{passed: now}
	case (result.Outcome == Refused || result.Outcome == Failed) && (a.Stage == Login || isRcpt || isMail):
		last := l.users.Limited(user, maxClients)
		last.failure = failure{Result: result, operation: a.Operation, address: a.Address, first: now, last: now, count: 1}
		l.lastFailure = now
	}
}

// SlowOutages returns the stages at which all logins, or all recipients of submitted mail, fail for several known
// users: at one place, or else on the whole node. placeOf is called without the Recorder's lock.
func (r *Recorder) SlowOutages(placeOf func(user string) Place) (list []Symptom) {
	for key, users := range r.recentResults() {
		members := map[scope]map[string]lastResult{{all: true}: users}
		places := make(map[string]Place)
		for user, last := range users {
			places[user] = placeOf(user)
			at := scope{Place: places[user]}
			if members[at] == nil {
				members[at] = make(map[string]lastResult)
			}
			members[at][user] = last
		}
		outages := r.updateSlowOutages(key, members)
		if len(outages) > 1 {
			delete(outages, scope{all: true})
		}
		for _, symptom := range outages {
			for _, user := range symptom.Users {
				symptom.Groups = append(symptom.Groups, places[user].Group)
			}
			symptom.Groups = slices.Compact(slices.Sorted(slices.Values(symptom.Groups)))
			list = append(list, symptom)
		}
	}
	slices.SortFunc(list, func(a, b Symptom) int { return cmp.Or(b.At.Compare(a.At), cmp.Compare(a.Protocol, b.Protocol)) })
	return list
}

// recentResults returns the users' last results at the stages with a failure within SlowOutageLife.
func (r *Recorder) recentResults() map[stageKey]map[string]lastResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	stages := make(map[stageKey]map[string]lastResult)
	for key, record := range r.stages {
		l := &record.lastResults
		if time.Since(l.lastFailure) >= SlowOutageLife {
			l.outages = nil
			continue
		}
		stages[key] = make(map[string]lastResult)
		for user, last := range l.users.All() {
			stages[key][user] = *last
		}
	}
	return stages
}

// updateSlowOutages returns the symptoms of the scopes that have a slow outage.
func (r *Recorder) updateSlowOutages(key stageKey, members map[scope]map[string]lastResult) map[scope]Symptom {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	l := &r.stages[key].lastResults
	earlier := l.outages
	l.outages = make(map[scope]time.Time)
	symptoms := make(map[scope]Symptom)
	for at, users := range members {
		byTime := func(a, b lastResult) int { return a.passed.Compare(b.passed) }
		passed := slices.MaxFunc(slices.Collect(maps.Values(users)), byTime).passed
		found, goesOn := earlier[at]
		if !goesOn || !found.After(passed) {
			found = now
		}
		var failed tally
		for user, last := range users {
			if last.last.After(passed) && found.Sub(last.last) < SlowOutageLife {
				failed.add(last.failure, user)
			}
		}
		if failed.clients >= minUsers && now.Sub(failed.latest.last) < SlowOutageLife {
			l.outages[at] = found
			symptoms[at] = evaluator{stageKey: key}.symptom(&failed, Many)
		}
	}
	return symptoms
}
