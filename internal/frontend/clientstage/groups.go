package clientstage

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file divides symptoms among groups of users, so that the fault of one group cannot hide that
// of another.

// A Place says where a user is served.
type Place struct {
	Group  string // such as the backend
	Server string // within the group; may be empty
}

// SymptomsBy is like Symptoms, but also judges the refusals at each server by themselves, and sets Groups and
// Parts. placeOf is called without the Recorder's lock.
func (r *Recorder) SymptomsBy(placeOf func(user string) Place) []Symptom {
	list := r.Symptoms()
	for _, outage := range r.refusalsAtServers(placeOf) {
		i := slices.IndexFunc(list, func(s Symptom) bool { return s.Protocol == outage.Protocol && s.Stage == outage.Stage })
		if i < 0 {
			list = append(list, outage)
		} else if list[i].Extent < Most {
			list[i] = outage
		}
	}
	for i := range list {
		s := &list[i]
		if len(s.Users) == 0 {
			continue
		}
		key := stageKey{s.Protocol, s.Stage}
		members := make(map[string]map[string]bool) // by group
		for _, user := range slices.Concat(s.Users, r.usersHeldUpAt(key)) {
			group := placeOf(user).Group
			if members[group] == nil {
				members[group] = make(map[string]bool)
			}
			members[group][user] = true
		}
		for _, group := range slices.Sorted(maps.Keys(members)) {
			isMember := func(user string) bool { return members[group][user] }
			if slices.ContainsFunc(s.Users, isMember) {
				s.Groups = append(s.Groups, group)
			}
		}
		if len(members) > 1 {
			s.Parts = r.parts(key, members)
		}
	}
	return list
}

// refusalsAtServers finds the servers that refuse most of their users, which the successes at others would hide.
func (r *Recorder) refusalsAtServers(placeOf func(user string) Place) (list []Symptom) {
	for key, users := range r.stagesWithManyRefusals() {
		members := make(map[Place]map[string]bool)
		for _, user := range users {
			place := placeOf(user)
			if members[place] == nil {
				members[place] = make(map[string]bool)
			}
			members[place][user] = true
		}
		for _, usersOfServer := range members {
			symptom := r.refusalOf(key, usersOfServer)
			if symptom.manyRefused {
				list = append(list, symptom)
			}
		}
	}
	return list
}

// stagesWithManyRefusals returns the stages at which MinRefusedUsers fail, each with all its users.
func (r *Recorder) stagesWithManyRefusals() map[stageKey][]string {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	stages := make(map[stageKey][]string)
	for key, record := range r.stages {
		ev := evaluator{recorder: r, stageKey: key, record: record, now: now}
		if !key.isOfUsers() || ev.gatherLasting(false).known.clients < MinRefusedUsers {
			continue
		}
		for user := range record.users.All() {
			stages[key] = append(stages[key], user)
		}
	}
	return stages
}

// refusalOf compares the refusals of some users with the successes of the same users.
func (r *Recorder) refusalOf(key stageKey, users map[string]bool) Symptom {
	if len(users) < MinRefusedUsers {
		return Symptom{}
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	ev := evaluator{recorder: r, stageKey: key, record: r.stages[key], now: now, only: users, onlyTheirSuccesses: true}
	refused := &ev.gatherLasting(false).known
	return ev.refusal(refused, ev.extentOf(refused, minRefusedShare))
}

// usersHeldUpAt returns the known users with a failure or a pending attempt at a stage, some of them twice.
func (r *Recorder) usersHeldUpAt(key stageKey) (users []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for user, h := range r.stages[key].users.All() {
		if len(h.failures) > 0 || len(h.failureRuns) > 0 {
			users = append(users, user)
		}
	}
	for _, p := range r.pending {
		if p.Protocol == key.protocol && p.Stage == key.stage && p.knownUser != "" {
			users = append(users, p.knownUser)
		}
	}
	return users
}

// parts returns Symptom.Parts.
func (r *Recorder) parts(key stageKey, members map[string]map[string]bool) (list []Symptom) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	for group, users := range members {
		ev := evaluator{recorder: r, stageKey: key, record: r.stages[key], now: now, only: users}
		part := ev.worst()
		if part.Extent >= Many && len(part.Users) > 0 {
			part.Groups = []string{group}
			list = append(list, part)
		}
	}
	slices.SortFunc(list, func(a, b Symptom) int {
		return cmp.Or(cmp.Compare(b.Extent, a.Extent), cmp.Compare(a.Groups[0], b.Groups[0]))
	})
	return list
}

// ignores reports whether the failures of a user are left out.
func (ev evaluator) ignores(user string) bool { return ev.only != nil && !ev.only[user] }

// WaitingUsers returns the known users whose logins or deliveries are slow and have not ended, or whose last one has
// been slow and has not succeeded. Some are named twice.
func (r *Recorder) WaitingUsers() (users []string) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	connects := func(at Stage) bool { return at == Login || at == Delivery }
	for _, p := range r.pending {
		if connects(p.Stage) && p.knownUser != "" && p.waited(now) >= SlowAfter {
			users = append(users, p.knownUser)
		}
	}
	for key, record := range r.stages {
		if !connects(key.stage) || record.isCalm(now) {
			continue
		}
		for user, h := range record.users.All() {
			wasInVain := func(s failure) bool {
				return s.Outcome != OK && s.last.Sub(s.began) >= SlowAfter && now.Sub(s.last) < Window
			}
			if slices.ContainsFunc(h.failures, wasInVain) {
				users = append(users, user)
			}
		}
	}
	return users
}
