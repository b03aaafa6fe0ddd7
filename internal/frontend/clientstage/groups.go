package clientstage

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// This file divides symptoms among groups of users, so that the fault of one group cannot hide that
// of another.

// SymptomsBy is like Symptoms, but also sets Groups and Parts. groupOf returns the group of a user,
// such as the backend. It is called without the Recorder's lock.
func (r *Recorder) SymptomsBy(groupOf func(user string) string) []Symptom {
	list := r.Symptoms()
	for i := range list {
		s := &list[i]
		if len(s.Users) == 0 {
			continue
		}
		key := stageKey{s.Protocol, s.Stage}
		members := make(map[string]map[string]bool) // by group
		for _, user := range slices.Concat(s.Users, r.usersHeldUpAt(key)) {
			group := groupOf(user)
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
